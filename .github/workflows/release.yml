name: Release check

on:
  workflow_dispatch:
    inputs:
      version:
        description: The version to authorize, such as v0.1.0. Without one, only the release check runs.
      reason:
        description: To repeat failed steps, say why the machine was at fault.

permissions:
  contents: write # The record is on the branch ci-record.

concurrency: release-check # Only one run at a time may append to the record.

# A job may take six hours, so there are three parts, each of which resumes from the record.
jobs:
  first:
    uses: ./.github/workflows/release-part.yml
    with: { part: 1, reason: "${{ inputs.reason }}" }
  second:
    needs: first
    uses: ./.github/workflows/release-part.yml
    with: { part: 2, reason: "${{ inputs.reason }}" }
  third:
    needs: second
    uses: ./.github/workflows/release-part.yml
    with: { part: 3, reason: "${{ inputs.reason }}" }
  authorize:
    needs: third
    permissions:
      contents: read
    runs-on: ubuntu-latest
    container: golang:1.27-bookworm # A result counts only for the toolchain that produced it.
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - uses: ./.github/actions/setup
      - run: bash .ci/part load
      - run: bash .ci/run status
      - if: inputs.version
        env:
          VERSION: ${{ inputs.version }}
        run: bash .ci/release "$VERSION"
