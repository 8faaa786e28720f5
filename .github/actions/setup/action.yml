name: Set up the checks
description: Restores the caches, and installs the programs that .ci/run cannot install itself.
runs:
  using: composite
  steps:
    - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      shell: bash
    - uses: actions/cache@v4
      with:
        path: |
          /go/pkg/mod
          ~/.cache/go-build
          ~/.cache/golangci-lint
          ~/.cache/catga-releases
        key: go-${{ hashFiles('**/go.sum') }}-${{ github.sha }}
        restore-keys: |
          go-${{ hashFiles('**/go.sum') }}-
          go-
    - uses: actions/setup-node@v4
      with:
        node-version: 26
    - uses: mamba-org/setup-micromamba@v2
