name: CI

on:
  pull_request:
  push:
    branches: [main]
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    # Pull requests and pushes run the landing gate. The nightly and manual runs add the long suites.
    runs-on: ubuntu-latest
    container:
      image: golang:1.26-bookworm
      options: --privileged --init # The full tier creates network namespaces.
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # The compatibility tests and the module pins need the history.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/cache@v4
        with:
          path: |
            /go/pkg/mod
            ~/.cache/catga-ci
            ~/.cache/go-build
            ~/.cache/golangci-lint
          key: go-${{ hashFiles('**/go.sum') }}
          restore-keys: go-
      - uses: actions/cache@v4
        with:
          path: ~/.cache/catga-flaky
          key: flaky-${{ github.run_id }} # A cache is immutable, so each run saves a new one.
          restore-keys: flaky-
      - uses: actions/setup-node@v4
        with:
          node-version: 20
      - uses: mamba-org/setup-micromamba@v2
      - if: github.event_name == 'pull_request' || github.event_name == 'push'
        run: bash .ci/run
      - if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
        run: bash .ci/run full
