# golangci-lint v2. The tool itself is pinned in tools/go.mod.
version: "2"

linters:
  # The default set (errcheck, govet, ineffassign, staticcheck, unused) and:
  enable:
    - errorlint # errors are wrapped and compared with errors.Is and errors.As
    - forbidigo # the library uses no global state of the standard library
    - gochecknoinits
    - misspell
    - nolintlint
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
    forbidigo:
      analyze-types: true
      forbid:
        - pattern: ^(log|flag|expvar)\.
          pkg: ^(log|flag|expvar)$
          msg: the global state of this package belongs to the program
        - pattern: ^slog\.(Default|SetDefault|With|Log|LogAttrs|(Debug|Info|Warn|Error)(Context)?)$
          msg: use the configured logger
        - pattern: ^http\.(DefaultClient|DefaultServeMux|DefaultTransport|Handle|HandleFunc|Get|Post)$
          msg: the default client and mux belong to the program
        - pattern: ^(os\.(Stdout|Stderr|Exit)|fmt\.Print(f|ln)?)$
          msg: a library neither writes to the terminal nor exits the process
    nolintlint:
      require-specific: true
      require-explanation: true
      allow-unused: true # Some findings depend on the platform.
    revive:
      rules:
        - name: file-length-limit
          arguments:
            - max: 500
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
      # These rules apply only to the library of the root module, and not to
      # tests, test kits or programs.
      - linters: [forbidigo, gochecknoinits]
        path: &not-library '_test\.go$|^(benchmarks|clustertest|cmd|dashboard/internal/shop|deploy|examples|integration_test/(natscli|simulation/simulate|sql)|internal/(natstest/testbed|releasetest)|otel|redis|tools)/|^internal/natstest/[^/]+$'
      - linters: [revive]
        text: ^file-length-limit
        path: *not-library

formatters:
  enable:
    - gofumpt

issues:
  # Report everything: a cut list hides what is still to do.
  max-issues-per-linter: 0
  max-same-issues: 0
