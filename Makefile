# Needs Go, make, gcc (race detector), git and bash; everything else is a pinned
# Go module. ARGS and RUNS are passed on: make demo ARGS=--check. PROCESSES=1 runs
# the world of demo and failover as a process for each pod, agent and director.
# lint, test-engines and demo-real need more: see docs/testing-engines.md.
# make fuzz FUZZTIME=5s PACKAGES=./dnsserver fuzzes a little.

SHELL := bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help

# The toolchain that is installed is used; none is downloaded behind one's back.
export GOTOOLCHAIN := local

ARGS ?=
RUNS ?= 20
SEEDS ?= 3
PROCESSES ?=
FUZZTIME ?= 60s
PACKAGES ?= ./...

.PHONY: help
help: ## list these targets
	@while IFS= read -r line; do \
		if [[ $$line =~ ^([a-z-]+):.*##\ (.*) ]]; then printf '  make %-14s %s\n' "$${BASH_REMATCH[@]:1}"; fi; \
	done < $(firstword $(MAKEFILE_LIST))

.PHONY: build
build: ## build bin/rhumb
	go build -trimpath -o bin/rhumb ./cmd/rhumb

.PHONY: demo
demo: build ## a whole world on this machine; ARGS=--check tours it, PROCESSES=1 runs many processes
	bin/rhumb demo $(if $(PROCESSES),--processes) $(ARGS)

.PHONY: failover
failover: build ## lose a region RUNS times and print how long it shows; PROCESSES=1 by kill -9 and SIGSTOP
	bin/rhumb demo --failover=$(RUNS) $(if $(PROCESSES),--processes) $(ARGS)

# On live processes, in real time: about half an hour. NET=loopback needs no root.
NET ?= auto
DRILLS ?= all-pods-of-a-model slow-pod zombie-pod pod-crash-loop director-loss rollout flash-crowd resolver-ignores-ttl bad-config-push gpu-preemption-wave

.PHONY: drill-live
drill-live: build ## run DRILLS on live processes, beside the same in virtual time; NET=loopback|wan|auto ARGS="--table FILE"
	bin/rhumb drill run --live --net $(NET) $(ARGS) $(DRILLS)

.PHONY: drill-triton
drill-triton: build ## run a drill on real Triton servers (x86-64 Debian); NET=loopback|wan|auto
	regions/triton/conformance/setup $(TRITON)
	bin/rhumb drill run --live --net $(NET) --triton $(TRITON) simulations/stage/testdata/triton.yaml

.PHONY: failover-times
failover-times: build ## time RUNS times each how long clients notice a fault; NET=loopback|wan|auto ARGS="--ttl 5s"
	bin/rhumb drill failover --net $(NET) --runs $(RUNS) $(ARGS)

# In virtual time: the same on every machine.
.PHONY: balance
balance: ## compare the ways to choose a pod, in virtual time
	go test -count=1 -timeout 30m -v -run TestTable ./simulations/balancing -args -seeds $(SEEDS)

# DATA names a folder of real data: traces/azure-llm-2023-conv.csv and latency/azure-rtt.csv.
DATA ?=
COMPARED := region-loss region-flap drain-under-load flash-crowd big-resolver gpu-preemption-wave gossip-partition director-loss everything-at-once

# What drills don't hold is no failure here: the table is what is asked for.
.PHONY: drill-compare
drill-compare: build ## compare all policies over nine drills of ten seeds; DATA=folder of a real trace and matrix
	rm -f bin/comparison.md
	bin/rhumb drill run $(COMPARED) --compare all --seeds 10 --table bin/comparison.md \
		$(if $(DATA),--trace $(DATA)/traces/azure-llm-2023-conv.csv --matrix $(DATA)/latency/azure-rtt.csv) >/dev/null || test -s bin/comparison.md
	cat bin/comparison.md

# In real time: three quarters of an hour to a seed. What is not installed is installed, as
# root, or left out.
.PHONY: drill-peers
drill-peers: PEERS ?= region-loss drain-under-load flash-crowd
drill-peers: build ## run PEERS live by Rhumb and by gdnsd, PowerDNS, Knot, HAProxy, NGINX; SEEDS=3 NET=loopback|wan|auto
	simulations/rival/setup
	rm -f bin/peers.md
	bin/rhumb drill run --live --net $(NET) --compare all --seeds $(SEEDS) --table bin/peers.md $(ARGS) $(PEERS) >/dev/null || test -s bin/peers.md
	cat bin/peers.md

.PHONY: drill-scale
drill-scale: ## measure the engine of drills in worlds that grow, draw docs/speed.svg, and say where its time goes in the largest
	mkdir -p bin
	go test -c -o bin/speed.test ./simulations/speed
	bin/speed.test -test.run TestSpeed -test.timeout 60m -whole -profile bin/speed.pprof -plot docs/speed.svg
	go tool pprof -top -nodecount=100000 -nodefraction=0 bin/speed.test bin/speed.pprof 2>/dev/null | .ci/packages

.PHONY: plan-scale
plan-scale: ## measure directors' plans for fleets that grow from ten regions to a thousand, and draw docs/plans.svg
	mkdir -p bin
	go test -c -o bin/speed.test ./simulations/speed
	bin/speed.test -test.run TestPlans -test.timeout 30m -whole -plot docs/plans.svg

FAULT ?= kill
FRONTEND ?= stream

.PHONY: attrition
attrition: ## take pods away under 300 streams for a minute; FAULT=kill|term|stop FRONTEND=stream|unary|grpc
	go test -count=1 -timeout 10m -v -run TestAttrition ./simulations/attrition -args -whole -fault $(FAULT) -frontend $(FRONTEND) $(ARGS)

.PHONY: abuse
abuse: ## hostile clients at an agent's process, at full strength; prints its peak of memory
	go test -count=1 -timeout 20m -v ./simulations/abuse -args -heavy

.PHONY: bench
bench: ## run the micro-benchmarks of the hot paths
	go test -run '^$$' -bench . -benchmem ./director ./director/census ./director/geo ./director/mind ./dnsserver ./regions/pool

# The first processor is the name servers'; two minutes to a round of all. CITY names a GeoIP
# database in MaxMind's City format; without, one is made.
ROUNDS ?= 10
CITY ?=
BESIDE = $(shell echo 1-$$(($$(nproc) - 1)))
.PHONY: bench-dns
bench-dns: build ## answers per processor-second beside gdnsd, Knot, PowerDNS, NSD, CoreDNS; ROUNDS=3 PEERS=rhumb,rhumb-signed,gdnsd CITY=file
	simulations/nameservers/setup $(CURDIR)/.tools/bin
	go test -c -o bin/nameservers.test ./simulations/nameservers
	taskset -c $(BESIDE) bin/nameservers.test -test.run TestBench -test.v -test.timeout 3h -rhumb $(CURDIR)/bin/rhumb \
		-coredns $(CURDIR)/.tools/bin/coredns -rounds $(ROUNDS) -peers "$(PEERS)" -city "$(CITY)"

# In virtual time: real members on a network in memory. Without DATA delays are estimated.
.PHONY: gossip-bench
gossip-bench: ## up to 200 members: age of what directors know, bytes, stalls, cuts, and the drills' model beside it; DATA=folder
	go test -count=1 -timeout 60m -v ./simulations/members -args -whole $(if $(DATA),-matrix $(abspath $(DATA))/latency/azure-rtt.csv)
	go test -count=1 -timeout 10m -v -run TestCuts ./director/node -args -whole
	go test -count=1 -timeout 10m -v -run TestGossipIsAsReal ./simulations/engine -args -whole

.PHONY: wan-bench
wan-bench: ## measure the network of rhumb wan: what it adds to delays, and what it moves (root)
	go test -run '^$$' -bench . -benchtime 5s -timeout 5m ./simulations/wan

# Needs npm, which fetches two data packages of exact versions.
.PHONY: geodata
geodata: ## renew the geography that is built in (needs npm)
	go generate ./director/geo

# One that waits for minutes comes first, or it would end alone.
EVERYTHING := ./simulations/world ./...

# -count=1: a cached "ok" is no proof that this machine passes.
.PHONY: test
test: ## run all tests
	go test -count=1 $(EVERYTHING)

# A real Triton server for CPUs, from a wheel, with pinned packages; it installs
# Debian's python3 if that is missing. -v: the cases and the differences are counted.
TRITON := .tools/triton
.PHONY: test-triton
test-triton: ## hold the simulated pods against a real Triton server and its official clients (x86-64 Debian)
	regions/triton/conformance/setup $(TRITON)
	go test -count=1 -timeout 10m ./regions/triton/conformance -v -args -triton=$(CURDIR)/$(TRITON) | \
		{ grep -vE '^ *(=== |--- (PASS|SKIP)|PASS$$)' || true; }

# Both install pinned engines, SDKs and a small model under .tools: docs/testing-engines.md.
ENGINES := simulations/internal/engines

.PHONY: test-engines
test-engines: build ## compare real SDKs on llama-server and Triton, direct and through Rhumb; ARGS="--client http"
	$(ENGINES)/setup suite
	.tools/engines/latest/bin/python $(ENGINES)/suite.py $(ARGS)

.PHONY: demo-real
demo-real: build ## chat with a real model in three regions while a pod and a region are killed
	$(ENGINES)/setup demo
	.tools/engines/latest/bin/python $(ENGINES)/demo.py $(ARGS)

# The detector has nothing to see in these: a check that reads the sources, functions without state,
# worlds in virtual time, each of which is one goroutine (that some run side by side the tests of the
# commands cover), and tests of processes, which are built without it.
ALONE := /(repocheck|compat|deploy|internal/config|director(/(market|geo|geo/geotest))?|simulations/(engine|hunt|balancing|speed|live|attrition|abuse|wan))$$

.PHONY: race
race: ## run the tests in which things happen side by side under the race detector
	CGO_ENABLED=1 go test -race -count=1 $$(go list $(EVERYTHING) | grep -vE '$(ALONE)')

# What it finds is kept in the package's testdata/fuzz: commit it with the repair.
.PHONY: fuzz
fuzz: ## fuzz every decoder for FUZZTIME each; PACKAGES=./dnsserver
	.ci/fuzz $(FUZZTIME) $(PACKAGES)

FOR ?= 10m

# What it keeps and is then mended goes to simulations/hunt/testdata.
.PHONY: hunt
hunt: build ## search for trouble in virtual time, FOR=1h; ARGS="--seed 7 --workers 1"
	bin/rhumb drill fuzz --for $(FOR) --keep found $(ARGS)

# The linter is built from its pinned source once, minutes on a small machine.
LINT := .tools/bin/golangci-lint
$(LINT): .tools/go.mod .tools/go.sum
	cd .tools && go build -trimpath -o bin/golangci-lint github.com/golangci/golangci-lint/v2/cmd/golangci-lint

.PHONY: lint
lint: $(LINT) ## check format, modules, vet and style
	@unformatted=$$(gofmt -l .); \
	if [ -n "$$unformatted" ]; then echo "not formatted, run make tidy:" $$unformatted; exit 1; fi
	go mod tidy -diff
	go vet ./...
	$(LINT) run ./...
	$(ENGINES)/lint cmd/internal/compat/regenerate

APICHECK := .tools/bin/apicheck
$(APICHECK): .tools/go.mod .tools/go.sum .tools/apicheck/main.go
	cd .tools && go build -trimpath -o bin/apicheck ./apicheck

.PHONY: compat
compat: $(APICHECK) ## check compatibility with the last release
	$(APICHECK) cmd/internal/compat/testdata/released/api.gz
	go test -count=1 ./cmd/internal/compat

.PHONY: tidy
tidy: ## format the code and tidy the modules
	gofmt -w .
	go mod tidy
	cd .tools && go mod tidy

.PHONY: check
check: lint compat test race ## all of the above that must pass
