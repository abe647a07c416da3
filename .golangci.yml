# Style and third-party import rules. cmd/internal/repocheck checks the layering
# of this module's own packages.
version: "2"

run:
  timeout: 30m # in CI it gets only the CPU time that the tests leave
  modules-download-mode: readonly
  allow-serial-runners: true

linters:
  default: none
  enable:
    - bodyclose
    - containedctx
    - copyloopvar
    - depguard
    - durationcheck
    - errcheck
    - errorlint
    - fatcontext
    - forbidigo
    - gocheckcompilerdirectives
    - gocritic
    - gomoddirectives
    - govet
    - ineffassign
    - makezero
    - misspell
    - nakedret
    - nilerr
    - noctx
    - nolintlint
    - nosprintfhostport
    - reassign
    - revive
    - sloglint
    - staticcheck
    - unconvert
    - unparam
    - unused
    - usestdlibvars
    - usetesting
    - wastedassign

  settings:
    # Each library is confined to one package, so that it is easy to replace.
    depguard:
      rules:
        config:
          list-mode: lax
          files: ["!**/cmd/internal/config/**"]
          deny:
            - pkg: github.com/spf13/viper
              desc: configuration is read in cmd/internal/config and handed on as plain data
            - pkg: github.com/go-viper/mapstructure
              desc: configuration is read in cmd/internal/config and handed on as plain data
        yaml:
          list-mode: lax
          files: ["!**/cmd/internal/config/**", "!**/internal/files/strict/**", "!**/internal/files/overlay/**"]
          deny:
            - pkg: go.yaml.in/yaml
              desc: YAML is read in internal/files/strict
        dns:
          list-mode: lax
          files: ["!**/dnsserver/**", "!**/simulations/**", "!**/internal/net/resolver/**", "!**/regions/agent/discovery/*_test.go"]
          deny:
            - pkg: github.com/miekg/dns
              desc: >-
                DNS messages stay in dnsserver, whose Answerer others speak to, and in internal/net/resolver, which asks where
                Go's own resolver would hide how long an answer holds. Simulations ask as clients do
        kubernetes:
          list-mode: lax
          files: ["!**/regions/agent/discovery/kube/**", "!**/deploy/*_test.go", "!**/simulations/internal/kube/*_test.go"]
          deny:
            - pkg: k8s.io
              desc: Kubernetes stays in regions/agent/discovery/kube and in the tests of the deployment
        kubernetes-weight:
          list-mode: lax
          files: ["**/regions/agent/discovery/kube/**"]
          deny:
            - pkg: k8s.io/client-go/kubernetes
              desc: the whole API is 380 packages; use rest with a single-group scheme
            - pkg: k8s.io/client-go/informers
              desc: the whole API is 380 packages; use rest with a single-group scheme
        gossip:
          list-mode: lax
          files: ["!**/gossip/**"]
          deny:
            - pkg: github.com/hashicorp/memberlist
              desc: membership stays in gossip; others see its Node
            - pkg: github.com/hashicorp/go-metrics
              desc: memberlist's own metrics are bridged in gossip
        coordinates:
          list-mode: lax
          files: ["!**/gossip/mesh/**"]
          deny:
            - pkg: github.com/hashicorp/serf
              desc: only its network coordinates are used, in gossip/mesh; other packages use regions.Trip
        grpc:
          list-mode: lax
          files: ["$all", "!$test", "!**/regions/engines/triton/**", "!**/simulations/**"]
          deny:
            - pkg: google.golang.org/grpc
              desc: requests are forwarded as HTTP/2; only regions/engines/triton speaks gRPC itself, and simulations and their load generator as clients do
        tokens:
          list-mode: lax
          files: ["!**/regions/gateway/issuer/**", "!**/regions/tenants/issuertest/**"]
          deny:
            - pkg: github.com/coreos/go-oidc
              desc: JSON Web Tokens are verified in regions/gateway/issuer; other packages see a keyring.Key
            - pkg: github.com/go-jose/go-jose
              desc: JSON Web Tokens are verified in regions/gateway/issuer; other packages see a keyring.Key
        geo:
          list-mode: lax
          files: ["!**/director/geo/**"]
          deny:
            - pkg: github.com/oschwald/maxminddb-golang
              desc: GeoIP databases are read in director/geo
            - pkg: github.com/oschwald/geoip2-golang
              desc: GeoIP databases are read in director/geo
            - pkg: github.com/maxmind/mmdbwriter
              desc: GeoIP databases are made in director/geo
        tracing:
          list-mode: lax
          files: ["!**/regions/agent/tracing/**"]
          deny:
            - pkg: go.opentelemetry.io
              desc: spans are made in regions/agent/tracing; the gateway sees its Tracer interface
        cli:
          list-mode: lax
          files: ["!**/cmd/rhumb/**"]
          deny:
            - pkg: github.com/spf13/cobra
              desc: the command line stays in cmd/rhumb
            - pkg: github.com/spf13/pflag
              desc: the command line stays in cmd/rhumb
        exposition:
          list-mode: lax
          files: ["$all", "!$test", "!**/regions/engines/triton/*.go", "!**/regions/engines/engine/*.go"]
          deny:
            - pkg: github.com/prometheus/common
              desc: only regions/engines/triton and regions/engines/engine parse metrics
        tests:
          list-mode: lax
          files: ["$all", "!$test", "!**/gossip/gossiptest/**"]
          deny:
            - pkg: go.uber.org/goleak
              desc: for tests only
            - pkg: pgregory.net/rapid
              desc: for tests only
        frames:
          list-mode: lax
          files: ["$all", "!**/simulations/internal/abuse/*_test.go", "!**/regions/agent/*_test.go", "!**/internal/transport/grpcunary/**"]
          deny:
            - pkg: golang.org/x/net/http2
              desc: net/http speaks HTTP/2, with and without TLS (http.Protocols); internal/transport/grpcunary is the one exception
        kernel:
          list-mode: lax
          files: ["!**/dnsserver/datagram/**", "!**/simulations/liverun/wan/*_linux.go", "!**/simulations/liverun/wan/*_linux_test.go", "!**/internal/status/clients/*_linux.go", "!**/internal/formats/jsontext/*_amd64.go"]
          deny:
            - pkg: golang.org/x/sys
              desc: only simulations/liverun/wan, internal/status/clients, internal/formats/jsontext and dnsserver/datagram need it; use syscall elsewhere
        nowhere:
          list-mode: lax
          files: ["$all", "!**/internal/gen/**"]
          deny:
            - pkg: math/rand$
              desc: use math/rand/v2
            - pkg: log$
              desc: use an injected *slog.Logger; slog.NewLogLogger adapts it for libraries
            - pkg: io/ioutil
              desc: use io and os

    forbidigo:
      analyze-types: true
      forbid:
        - pattern: ^time\.Sleep$
          msg: wait for a condition (regionstest.Eventually), a timer beside ctx.Done, or use virtualtime.Test
        - pattern: ^synctest\.Test$
          pkg: ^testing/synctest$
          msg: it can crash the race detector; use virtualtime.Test
        - pattern: ^time\.(Now|Since|Until|After|AfterFunc|NewTimer|NewTicker|Tick)$
          msg: decision code takes the time as an argument
        - pattern: ^fmt\.Print
          msg: write to the io.Writer or the logger that was handed in
        - pattern: ^prometheus\.(Register|MustRegister|Unregister|DefaultRegisterer|DefaultGatherer)$
          pkg: ^github\.com/prometheus/client_golang/prometheus$
          msg: use the registry that was handed in
        - pattern: ^promauto\.New
          pkg: ^github\.com/prometheus/client_golang/prometheus/promauto$
          msg: it registers globally; use promauto.With(registry)
        - pattern: ^promhttp\.Handler$
          pkg: ^github\.com/prometheus/client_golang/prometheus/promhttp$
          msg: it serves the default registry; use promhttp.HandlerFor
        - pattern: ^http\.(DefaultClient|DefaultTransport|DefaultServeMux|Get|Post|PostForm|Head|Handle|HandleFunc)$
          pkg: ^net/http$
          msg: make a client or a mux of your own, with timeouts
        - pattern: ^slog\.(Default|SetDefault|Debug|Info|Warn|Error|Log|LogAttrs)(Context)?$
          pkg: ^log/slog$
          msg: use the logger that was handed in

    gocritic:
      enabled-tags: [diagnostic, performance]
      disabled-checks:
        - hugeParam # decision code copies values deliberately to stay pure
        - rangeValCopy
        - evalOrder
        - sprintfQuotedString # JSON and metrics have their own quoting rules
        - unnecessaryDefer    # unlocking is always deferred, even on the last line
        - weakCond

    govet:
      enable-all: true
      disable:
        - fieldalignment # fields are ordered for readability
        - shadow         # "if err := …" may shadow an outer err

    nakedret:
      max-func-lines: 0

    nolintlint:
      require-explanation: true
      require-specific: true

    revive:
      rules:
        - name: blank-imports
        - name: context-as-argument
        - name: context-keys-type
        - name: dot-imports
        - name: early-return
        - name: error-naming
        - name: error-return
        - name: error-strings
        - name: errorf
        - name: exported
        - name: increment-decrement
        - name: indent-error-flow
        - name: package-comments
        - name: range
        - name: receiver-naming
        - name: redefines-builtin-id
        - name: superfluous-else
        - name: time-naming
        - name: unexported-return
        - name: unreachable-code
        - name: var-declaration

    sloglint:
      no-mixed-args: true
      static-msg: true
      key-naming-case: snake

    staticcheck:
      checks: [all, -ST1000, -ST1003, -ST1005, -ST1016, -ST1020, -ST1021, -ST1022, -QF*]

  exclusions:
    generated: strict
    presets: [std-error-handling]
    rules:
      - path: _test\.go$
        linters: [noctx, unparam, gocritic, bodyclose, misspell]
      # Sleeping is forbidden in tests. Elsewhere, reviewers check that waits honor
      # context cancellation; the simulated pods do sleep.
      - path-except: _test\.go$
        text: time\.Sleep
        linters: [forbidigo]
      # Decision packages must not read the clock, except in tests.
      - path-except: ^(director/([^/]+|latency/[^/]+|mind/[^/]+)|regions/(agent/scale|placement/(place|retry|spill))/[^/]+)\.go$
        text: decision code takes the time
        linters: [forbidigo]
      - path: _test\.go$
        text: decision code takes the time|http\.Default
        linters: [forbidigo]
      - path: ^cmd/
        text: fmt\.Print
        linters: [forbidigo]

issues:
  max-issues-per-linter: 0
  max-same-issues: 0
