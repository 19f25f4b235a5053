# Runs one command as root on Debian 12, for the other workflows.
name: Debian 12

on:
  workflow_call:
    inputs:
      command:
        type: string
        required: true

permissions:
  contents: read

jobs:
  run:
    runs-on: ${{ vars.TEST_RUNNER || 'ubuntu-24.04' }}
    timeout-minutes: 120
    container:
      image: rust:1.100-bookworm
      # The tests create namespaces and cgroups, and need an init that reaps orphans.
      options: --privileged --cgroupns=host --init
      volumes:
        # New loop devices and their partitions appear only in the host's /dev.
        - /dev:/dev
        # Overlay mounts cannot write to the container's own overlay file system.
        - /tmp
        - /var/lib/containers
        - /var/lib/docker
    steps:
      - uses: actions/checkout@v6
        with:
          # Some tests build earlier releases.
          fetch-depth: 0
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
        with:
          init-shell: none
          generate-run-shell: false
      - run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - run: rustup component add clippy rustfmt
      - name: ${{ inputs.command }}
        run: bash -c "$COMMAND"
        env:
          COMMAND: ${{ inputs.command }}
          BMC_RECORDINGS_URL: ${{ vars.BMC_RECORDINGS_URL }}
