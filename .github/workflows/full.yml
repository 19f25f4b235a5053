name: Full tier

on:
  schedule:
    - cron: "17 2 * * 0"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  list:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      shards: ${{ steps.list.outputs.shards }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - id: list
        run: |
          shards=$(./scripts/test --shards)
          shards=$(jq -Rnc '[inputs]' <<<"$shards")
          echo "shards=$shards" >>"$GITHUB_OUTPUT"

  shard:
    needs: list
    strategy:
      fail-fast: false
      matrix:
        shard: ${{ fromJSON(needs.list.outputs.shards) }}
    uses: ./.github/workflows/debian.yml
    with:
      command: .github/with-full-tier ./scripts/test ${{ matrix.shard }}
