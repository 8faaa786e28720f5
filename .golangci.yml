# golangci-lint v2. The tool itself is pinned in tools/go.mod.
version: "2"

linters:
  # The default set (errcheck, govet, ineffassign, staticcheck, unused) and:
  enable:
    - errorlint # errors are wrapped and compared with errors.Is and errors.As
    - misspell
    - revive # only the rules below
    - unconvert
    - usestdlibvars
  settings:
    errcheck:
      exclude-functions:
        # Writing to a terminal, a tab writer or a buffer: nobody can act on the error.
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
    revive:
      rules:
        - name: exported
        - name: package-comments
        - name: receiver-naming
        - name: error-naming
        - name: error-strings
        - name: context-as-argument
          arguments:
            # testing.TB goes first in test helpers.
            - allowTypesBefore: "*testing.T,testing.TB,*testing.B,*testing.F"
        - name: blank-imports
        - name: dot-imports
        - name: var-naming
  exclusions:
    generated: strict
    rules:
      # What is closed or removed at the end of its scope is no longer needed:
      # nobody can act on the error.
      - linters: [errcheck]
        source: '^\s*(defer|go) .*\b(Close|RemoveAll)\('

formatters:
  enable:
    - gofumpt

issues:
  # Report everything: a cut list hides what is still to do.
  max-issues-per-linter: 0
  max-same-issues: 0
