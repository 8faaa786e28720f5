name: CI

on:
  pull_request:
  push:
    branches: [main]
  schedule:
    - cron: "17 3 * * *"

permissions:
  contents: read

jobs:
  test:
    # Pull requests and pushes run the gate, and the nightly run is a hunt.
    runs-on: ubuntu-latest
    container:
      image: golang:1.27-bookworm
      options: --privileged --init # Some tests create network namespaces.
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # The compatibility tests and the module pins need the history.
      - uses: ./.github/actions/setup
      - uses: actions/cache/restore@v4
        id: history
        with:
          path: ~/.cache/catga-*
          # A cache is immutable, so each job saves a new one.
          key: history-${{ github.event_name }}-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: history-${{ github.event_name }}-
      - if: github.event_name == 'pull_request' || github.event_name == 'push'
        run: bash .ci/run
      - if: github.event_name == 'schedule'
        run: bash .ci/run hunt 180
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
