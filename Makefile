# What a contributor runs. Needs Go and a C compiler.
#
# Every target that works on "every module" finds the modules by their go.mod (.ci/each-module): a new module is taken up
# by being there, and by its line in go.work.

SHELL       := bash
.SHELLFLAGS := -o pipefail -c
MAKEFLAGS   += --no-print-directory
.DEFAULT_GOAL := help

EACH := bash .ci/each-module
BIN  := $(CURDIR)/.bin

# A test that cannot have what it needs (a server, say) skips; with this set it must fail instead.
export RHEO_TEST_REQUIRE := 1

# The compiler and the linter spend less time collecting garbage if they may use more memory.
lint api: export GOGC ?= 300

TIER      ?= quick
FUZZTIME  ?= 10s
BENCH     ?= .
BENCHTIME ?= 1s
STORE     ?= postgres
STORES    ?= postgres,mysql,mongo,redis
EVENTS    ?= 100000
SEED      ?= 0
RATE      ?= 500
PROCESSES ?= 5
DELAY     ?= 0
INCIDENTS ?= 500
BUILDER   ?= docker

.PHONY: help
help: ## list the targets
	@sed -n 's/^\([a-z-]*\):.*## \(.*\)/\1\t\2/p' $(MAKEFILE_LIST) | awk -F'\t' '{printf "  make %-15s %s\n", $$1, $$2}'

.PHONY: test
test: servers $(if $(filter quick,$(TIER)),,browser) ## test the core, the CLI, and each store on its server; TIER=ordinary, RACE=1, PACKAGES=./store/pgstore, V=1, TIMES=1
	@bash .ci/test $(TIER) $(TESTFLAGS)

.PHONY: test-all
test-all: servers browser ## run every test at full size, race the libraries, and cross-compile; PARTS='redis chaos', RESUME=1
	@bash .ci/test-all $(PARTS)

.PHONY: test-newest
test-newest: servers ## test the stores and their costs on the newest servers and MySQL 8.4; SERVERS='postgres mysql mysql-8.4 redis valkey mongo'
	@bash .ci/test-newest $(SERVERS)

.PHONY: model
model: servers ## compare each store with the model for SEEDS (200) fresh seeds; ONLY='memory file sqlite redis postgres mysql mongo'
	@bash .ci/test-model $(or $(SEEDS),200) $(ONLY)

.PHONY: lint
lint: ## run golangci-lint, with go vet and a check of the format, on every module
	@bash .ci/lint

.PHONY: fmt
fmt: ## format every Go file
	@bash .ci/linter fmt .

.PHONY: vuln
vuln: ## look for known vulnerabilities in the dependencies and in your Go version
	@bash .ci/vuln

.PHONY: imports
imports: ## check the import direction, the dependency budget, the modules' files and the docs
	@go test -count=1 ./internal/tests/archtest

.PHONY: bench
bench: ## run every module's benchmarks; BENCH=regexp, BENCHTIME=1s
	@$(EACH) bash -c 'echo "## benchmarks of $$MODULE"; \
		go test -run "^$$" -bench "$$1" -benchtime $(BENCHTIME) -benchmem ./...' bash '$(BENCH)'

.PHONY: chart
chart: ## measure the service beside River, and redraw the README's chart; ROUNDS=3
	cd bench && GOWORK=off go test ./fleet -run '^$$' -bench 'Fleet//^(postgres|river)/single' -benchtime 1x -timeout 0 \
		-rounds $(or $(ROUNDS),3) -chart ../../docs/images/fleet.svg

.PHONY: fuzz
fuzz: ## run every fuzz test for FUZZTIME (10s)
	@$(EACH) bash -o pipefail -c 'go test -list "^Fuzz" ./... | \
		awk "/^Fuzz/ {name[++n] = \$$1} /^ok/ {for (i = 1; i <= n; i++) print \$$2, name[i]; n = 0}" | \
		while read -r package name; do echo "## $$package $$name"; \
			go test -run "^$$name\$$" -fuzz "^$$name\$$" -fuzztime $(FUZZTIME) $$package || exit; done'

.PHONY: pairs
pairs: servers ## run each act at each stop of each other act, on every store, for hours; PAIRS=100 tries a random sample
	@status=0; for module in store/*store internal/tests/sqlitetest; do \
		[ -f $$module/pairs_test.go ] || continue; \
		(cd $$module && GOWORK=off go test -count=1 -timeout 0 -run '^TestPairs' . \
			-args $(if $(PAIRS),-cutoff.pairs=$(PAIRS),-cutoff.all)) || status=1; \
	done; exit $$status

.PHONY: chaos
chaos: servers ## kill consumers while they handle EVENTS (100000) that end badly; STORE=file, sqlite, postgres, mysql, redis, mongo, redis-cluster or mongo-shards, SEED=1, PROCESSES=20, DELAY=10ms
	@cd internal/tests/chaostest && GOWORK=off go test -v -count=1 -timeout 0 -run '^TestChaos(Schedule)?$$' . \
		-args -store=$(STORE) -events=$(EVENTS) -seed=$(SEED) -processes=$(PROCESSES) -delay=$(DELAY) -failover

.PHONY: programs
programs: servers ## play ordinary programs through ordinary troubles; AT=commit tests an earlier release, TESTFLAGS=-all
	@bash .ci/test-programs '$(AT)' $(TESTFLAGS)

.PHONY: incidents
incidents: ## play INCIDENTS (500) generated incidents with and without the circuit breaker, in simulated time; SEED=0 is the first
	@cd internal/tests/simulation && GOWORK=off go test -v -count=1 -cpu 1 -timeout 0 -run '^Test(HealthyEventsGoOn|RecoveredKeyGoesOn)$$' . -args -seed=$(SEED) -incidents=$(INCIDENTS)

.PHONY: twins
twins: ## compare INCIDENTS (500) groups after an incident, or with one more process, with their twins; SEED=0 is the first
	@cd internal/tests/simulation && GOWORK=off go test -count=1 -cpu 1 -timeout 0 -run '^Test(SpecialModesEnd|HealthyProcessDoesNoHarm)$$' . -args -seed=$(SEED) -twins=$(INCIDENTS)

.PHONY: plain-pool
plain-pool: ## compare INCIDENTS (500) healthy workloads with a plain worker pool, in simulated time; SEED=0 is the first
	@cd internal/tests/simulation && GOWORK=off go test -v -count=1 -cpu 1 -timeout 0 -run '^TestGroupIsLikePlainPool$$' . -args -seed=$(SEED) -workloads=$(INCIDENTS)

.PHONY: alerts
alerts: servers ## compare the alerts with the truth in INCIDENTS (500) generated services, in simulated time; SEED=0 is the first
	@cd internal/tests/prometheustest && GOWORK=off go test -v -count=1 -cpu 1 -timeout 0 -run '^TestAlertsTellTheTruth$$' . -args -seed=$(SEED) -incidents=$(INCIDENTS)

.PHONY: trouble
trouble: servers ## put each store into trouble for 8 seconds at a time, and print how soon it is back to work
	@cd internal/tests/chaostest && GOWORK=off go test -count=1 -timeout 20m -run '^TestTroublePasses$$' -args -trouble=8s

.PHONY: soak
soak: servers ## append for a quarter of an hour to streams with a limit, and print how they grow; STORE=file,sqlite,postgres,mysql,redis, RATE=500
	@cd internal/tests/chaostest && GOWORK=off go test -v -count=1 -parallel 8 -timeout 30m -run '^TestSoak$$' . \
		-args -store=$(STORE) -minute=1m -rate=$(RATE)

.PHONY: screenshots
screenshots: browser ## check every page of the dashboard in light and dark, wide and narrow, and save pictures in .screenshots
	@cd internal/tests/browsertest && GOWORK=off go test -count=1 -timeout 25m -skip TestPostgres . -args -screenshots=$(CURDIR)/.screenshots

.PHONY: docs
docs: docs/.vitepress/node_modules/.package-lock.json ## build the documentation site in docs/.vitepress/dist; needs Node.js 20
	@npm --prefix docs/.vitepress run --silent build
	@echo "To read it, run: npm --prefix docs/.vitepress run preview"

docs/.vitepress/node_modules/.package-lock.json: docs/.vitepress/package-lock.json
	@npm --prefix docs/.vitepress ci --ignore-scripts --no-audit --no-fund

.PHONY: demo
demo: ## take the tour on real events
	@go run ./cmd/rheo/tour

.PHONY: api
api: ## check the last release's examples, documented commands and migrations against the working tree
	@go test -vet=off -count=1 -run '^Test(LastRelease|ReleasedMigrations)$$' ./cmd/rheo/internal/cli ./internal/tests/archtest

.PHONY: pins
pins: ## let the modules require each other at HEAD, so that main installs from git; adds a commit
	@bash .ci/pins move

.PHONY: dist
dist: ## build the command's archives for Linux, macOS and Windows, with checksums, in dist/
	@bash .ci/dist

.PHONY: image
image: ## build the container image "rheo" for this machine's architecture; BUILDER=docker or buildah
	@bash .ci/dist --image-only
	$(BUILDER) build --tag rheo .

.PHONY: dry-run
dry-run: ## try a release of VERSION=v0.1.0 in a fresh project, and change nothing
	@bash .ci/release --dry-run '$(VERSION)'

.PHONY: release
release: ## do the dry run, then commit and tag VERSION=v0.1.0; pushes nothing
	@bash .ci/release '$(VERSION)'

.PHONY: tidy
tidy: ## run go mod tidy on every module, and complete go.work.sum
	@$(EACH) bash $(CURDIR)/.ci/tidy
	@go mod download

.PHONY: clean
clean: ## remove what make has built
	rm -rf $(BIN) dist

# The servers that tests start for themselves, from Debian or conda-forge if they are missing.
.PHONY: servers
servers:
	@bash .ci/servers

# Chromium and axe-core for internal/tests/browsertest.
.PHONY: browser
browser:
	@bash .ci/browser
