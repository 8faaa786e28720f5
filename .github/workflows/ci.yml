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
    # Pull requests and pushes run the gate, the nightly run is a hunt, and a manual run is the release check.
    runs-on: ubuntu-latest
    container:
      image: golang:1.26-bookworm
      options: --privileged --init # The release check creates network namespaces.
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
            ~/.cache/go-build
            ~/.cache/golangci-lint
          key: go-${{ hashFiles('**/go.sum') }}-${{ github.sha }}
          restore-keys: |
            go-${{ hashFiles('**/go.sum') }}-
            go-
      - uses: actions/cache/restore@v4
        id: history
        with:
          path: ~/.cache/catga-*
          key: history-${{ github.run_id }}-${{ github.run_attempt }} # A cache is immutable, so each run saves a new one.
          restore-keys: history-
      - uses: actions/setup-node@v4
        with:
          node-version: 20
      - uses: mamba-org/setup-micromamba@v2
      - if: github.event_name == 'pull_request' || github.event_name == 'push'
        run: bash .ci/run
      - if: github.event_name == 'schedule'
        run: bash .ci/run hunt 180
      - if: github.event_name == 'workflow_dispatch'
        run: bash .ci/run release
      - if: always()
        uses: actions/upload-artifact@v4
        with:
          name: failures
          if-no-files-found: ignore
          include-hidden-files: true
          path: |
            ~/.cache/catga-ci/logs
            bin/simulation
            **/testdata/fuzz
      - if: always() # The record matters most after a failure.
        uses: actions/cache/save@v4
        with:
          path: ~/.cache/catga-*
          key: ${{ steps.history.outputs.cache-primary-key }}
