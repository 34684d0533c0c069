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
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-go@v5
        with:
          go-version-file: go.mod
      - run: .ci/run check test

  stages:
    needs: check
    runs-on: ubuntu-latest
    timeout-minutes: ${{ github.event_name == 'schedule' && 300 || 45 }}
    # The tests install Debian 12's packages, and create namespaces and mounts. Those that need a Docker engine are skipped.
    container:
      image: golang:1.26-bookworm
      options: --privileged --init
    strategy:
      fail-fast: false
      matrix:
        stages: >-
          ${{ fromJSON(github.event_name == 'schedule'
          && '["nightly-packages", "nightly-rollouts", "nightly-fleets", "nightly-mutations", "nightly-models", "nightly-race", "nightly-fuzz", "nightly-platforms", "nightly-sim",
          "nightly-sim-seeds", "nightly-sim-deploys", "nightly-sim-crons", "nightly-sim-elections", "nightly-sim-repairs", "nightly-sim-reshards", "nightly-sim-pools", "nightly-e2e",
          "nightly-health", "nightly-demos", "nightly-compose", "nightly-crowds", "nightly-transfers", "nightly-upgrades", "nightly-apps", "nightly-compose-files", "nightly-shop", "nightly-restores", "nightly-restores-stopped",
          "nightly-replicated", "nightly-failovers", "nightly-freezes", "nightly-sentinel", "nightly-browser", "nightly-measure", "nightly-soak", "nightly-events", "nightly-systems"]'
          || '["race", "lint sim compat", "e2e", "apps browser"]') }}
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the releases are built from the history
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run ${{ matrix.stages }}
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: logs-${{ strategy.job-index }}
          path: bin/ci
