name: CI

on:
  pull_request:
  push:
    branches: [main]
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:
    inputs:
      reason:
        description: To repeat failed steps, say why the machine was at fault.

permissions:
  contents: read

jobs:
  test:
    # Pull requests and pushes run the gate, the nightly run is a hunt, and a manual run is the release check.
    # A job may take six hours, so the release check has three in sequence, each of which resumes from the record.
    strategy:
      max-parallel: 1
      matrix:
        part: ${{ fromJSON(github.event_name == 'workflow_dispatch' && '[1, 2, 3]' || '[1]') }}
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
          # A cache is immutable, so each job saves a new one.
          key: history-${{ github.event_name }}-${{ github.run_id }}-${{ github.run_attempt }}-${{ matrix.part }}
          restore-keys: history-${{ github.event_name }}-
      - uses: actions/setup-node@v4
        with:
          node-version: 20
      - uses: mamba-org/setup-micromamba@v2
      - if: github.event_name == 'pull_request' || github.event_name == 'push'
        run: bash .ci/run
      - if: github.event_name == 'schedule'
        run: bash .ci/run hunt 180
      - if: github.event_name == 'workflow_dispatch'
        env:
          REASON: ${{ matrix.part == 1 && inputs.reason || '' }}
        run: timeout --foreground 330m bash .ci/run release || [ $? = 124 ]
      - if: matrix.part == 3
        run: bash .ci/run status
      - if: always()
        uses: actions/upload-artifact@v4
        with:
          name: failures-${{ matrix.part }}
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
