# The linters of Rheo for Go. None is on by default: each stands here because it catches what has hurt this kind of
# code, with its reason where that is not plain. `make lint` runs them over every module with this one file.
# An exception names its linter and its reason: //nolint:LINTER // REASON (nolintlint holds that).
version: "2"

run:
  allow-parallel-runners: true

linters:
  default: none
  enable:
    # Correctness.
    - errcheck
    - govet
    - ineffassign
    - staticcheck
    - unused
    - errorlint # wrapped errors: errors.Is and errors.As, never == or a type assertion
    - errname # sentinels are ErrX, error types XError
    - nilerr # a swallowed error is a lost event
    - durationcheck # duration times duration
    - makezero # append to a slice made with a length
    # Contexts and shutdown.
    - containedctx # a ctx in a struct outlives its call
    - fatcontext # a ctx that grows in a loop: every worker here has one
    - noctx # a database or network call that cannot be cancelled holds up the drain
    # Boundaries.
    - depguard # one choice for logs, errors and random numbers; which package may import which is in internal/tests/archtest
    - forbidigo # real sleeping, printing, contexts from nowhere
    # Simplicity.
    - funlen # a function fits a screen
    - gocritic
    - modernize # the library starts at Go 1.25 and reads like it
    - unconvert
    - unparam # a parameter that is always the same is no parameter
    - revive # exported things have their comment, names follow Go's habits
    - misspell
    - nolintlint
    # Tests.
    - thelper # a failure is reported at the caller's line
    - tparallel # parallel subtests in a serial test, or the reverse, run in an order that surprises
    - usetesting # t.Context, t.TempDir, t.Setenv clean up by themselves

  settings:
    depguard:
      rules:
        standard-choices:
          list-mode: lax
          files:
            - "$all"
          deny:
            - pkg: log$
              desc: log/slog, with the logger that the host gave
            - pkg: math/rand$
              desc: math/rand/v2
            - pkg: github.com/pkg/errors
              desc: errors and fmt.Errorf with %w
    errcheck:
      exclude-functions:
        # Writing to a person's terminal or into memory: nobody could act on the error.
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
    forbidigo:
      analyze-types: true
      forbid:
        - pattern: ^time\.Sleep$
          msg: wait for the condition itself, with a ctx; in tests use testing/synctest (a file that imports it may sleep)
        - pattern: ^fmt\.Print(f|ln)?$
          msg: a library does not print; return it, or log to the host's *slog.Logger
        - pattern: ^(print|println)$
          msg: left over from debugging
        - pattern: ^context\.(Background|TODO)$
          msg: take the caller's ctx; for work that must outlive its end, context.WithoutCancel and a deadline
    funlen:
      lines: 80
      statements: -1 # lines are enough
      ignore-comments: true
    gocritic:
      enabled-tags:
        - diagnostic
        - style
      disabled-checks:
        - commentedOutCode # takes prose for code
        - ifElseChain # a chain of two is often the clearest
        - importShadow # `group`, `lease` and `event` are both packages' and variables' natural names
        - paramTypeCombine # func(a string, b string) may say it in two words
        - unnamedResult # named results are for when they say more than their types
        - whyNoLint # nolintlint does it
    govet:
      enable-all: true
      disable:
        - fieldalignment # fields are ordered for the reader; hot structs are measured instead
        - shadow # `err` in an inner scope is idiomatic
    nolintlint:
      require-explanation: true
      require-specific: true
      allow-unused: false
    revive:
      rules:
        - name: blank-imports
        - name: context-as-argument
        - name: dot-imports
        - name: error-naming
        - name: error-return
        - name: error-strings
        - name: exported
        - name: indent-error-flow
        - name: package-comments
        - name: receiver-naming
        - name: redefines-builtin-id
        - name: superfluous-else
        - name: unexported-return
        - name: var-naming
    staticcheck:
      checks:
        - all
        - -ST1000 # revive: package-comments
        - -ST1003 # revive: var-naming
        - -ST1020 # revive: exported, which also takes a comment for a group
        - -ST1021
        - -ST1022
        - -QF1001 # De Morgan's law: either form may read better
        - -QF1008 # naming the embedded field may read better
    usetesting:
      context-background: true
      context-todo: true

  exclusions:
    generated: strict
    warn-unused: false
    rules:
      # A command prints, sleeps and starts contexts: it is the host.
      - path: (^|/)cmd/
        linters: [forbidigo]
      # Examples and benchmarks are programs, too, but do not sleep.
      - path: (^|/)(examples|bench)/
        linters: [forbidigo]
        text: fmt\.Print|context\.
      - path: _test\.go$
        linters: [forbidigo]
        text: fmt\.Print|context\.
      # Examples are written as readers would write them: short, and with package log.
      - path: (^|/)(examples/|example[a-z_]*_test\.go$)
        linters: [depguard]
        text: import 'log'
      - path: (^|/)(examples/|example[a-z_]*_test\.go$)
        linters: [gocritic]
        text: exitAfterDefer
      - path: (^|/)examples/
        linters: [errcheck]
        text: Close
      # A test may sleep in a bubble of testing/synctest, whose clock is not real: archtest's TestNoRealSleep tells.
      - path: _test\.go$
        linters: [forbidigo]
        text: time\.Sleep
      # A test reads top to bottom; its tables are long, and what it leaves open ends with it.
      - path: _test\.go$
        linters: [funlen, noctx, unparam]
      - path: _test\.go$
        linters: [errcheck]
        text: Close
      # The deprecated forerunners of InTx must keep working, so the tests keep calling them.
      - path: _test\.go$
        linters: [staticcheck]
        text: SA1019.*Handle(SQL|Pgx)Tx
      # The conformance suite is made of tests.
      - path: (^|/)storetest/
        linters: [funlen, unparam]

formatters:
  enable:
    - gofumpt

issues:
  max-issues-per-linter: 0
  max-same-issues: 0
