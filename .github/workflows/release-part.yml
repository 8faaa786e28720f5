name: Part of the release check

on:
  workflow_call:
    inputs:
      part: { type: number, required: true }
      reason: { type: string }

jobs:
  check:
    runs-on: ubuntu-latest
    container:
      image: golang:1.27-bookworm
      options: --privileged --init # The release check creates network namespaces.
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # This fetches the history and the branch of the record.
          persist-credentials: false # The tests do not need a token that can push.
      - uses: ./.github/actions/setup
      - id: load
        run: bash .ci/part load
      - env:
          REASON: ${{ inputs.reason }}
        run: bash .ci/part run 330m
      - if: always() && steps.load.outcome == 'success' # The record matters most after a failure.
        env:
          TOKEN: ${{ github.token }}
        run: bash .ci/part save "https://x-access-token:$TOKEN@${GITHUB_SERVER_URL#https://}/$GITHUB_REPOSITORY"
      - if: always()
        uses: actions/upload-artifact@v4
        with:
          name: failures-${{ inputs.part }}
          if-no-files-found: ignore
          include-hidden-files: true
          path: |
            ~/.cache/catga-ci/logs
            bin/simulation
            **/testdata/fuzz
