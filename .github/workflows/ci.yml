# This only calls the stages of .ci/run. It has not been run on GitHub.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * *"

permissions:
  contents: read

jobs:
  check:
    runs-on: ubuntu-latest
    timeout-minutes: 20
    outputs:
      nightly: ${{ steps.parts.outputs.nightly }}
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
      - run: make check-format
      - id: parts
        shell: bash # with pipefail
        run: .ci/run --parts | jq -Rnr '"nightly=\([inputs])"' >>"$GITHUB_OUTPUT"

  stages:
    needs: check
    runs-on: ubuntu-latest
    timeout-minutes: ${{ github.event_name == 'schedule' && 300 || 45 }}
    # The tests install Debian 12's packages, and create namespaces and mounts. The container gets the host's Docker socket,
    # but not its files or loopback. The tests of containers are skipped, because the image has no docker program.
    container:
      image: golang:1.27-bookworm
      options: --privileged --init
    strategy:
      fail-fast: false
      matrix:
        stages: >-
          ${{ fromJSON(github.event_name == 'schedule'
          && needs.check.outputs.nightly
          || '["build test", "e2e", "lint"]') }}
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # tests read the releases from the history
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run ${{ matrix.stages }}
      - uses: actions/upload-artifact@v6
        if: failure()
        with:
          name: logs-${{ strategy.job-index }}
          path: bin/ci
