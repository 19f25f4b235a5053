name: Test

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: test-${{ github.event.pull_request.number || github.sha }}
  cancel-in-progress: true

jobs:
  # The gate includes this tier, but reports later.
  default:
    uses: ./.github/workflows/debian.yml
    with:
      command: ./scripts/test

  gate:
    uses: ./.github/workflows/debian.yml
    with:
      command: .ci/run
