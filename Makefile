# Paceline. Run "make" for the list of targets. A machine needs Go and make;
# a C compiler adds the race detector, a Docker engine adds the containers.

GO      ?= go
TAGS    := nomsgpack
# The next release, the number of commits and the hash: 0.10.0-dev.1234.gabcdef0. A release sets VERSION=0.10.0.
VERSION ?= 0.10.0-dev$(shell n=$$(git rev-list --count HEAD 2>/dev/null) && echo .$$n.g$$(git describe --always --exclude='*' --dirty=.dirty))
LDFLAGS := -s -w -X main.version=$(VERSION)
IMAGE   ?= paceline:local
DIST    ?= dist
PLATFORMS ?= linux/amd64 linux/arm64 linux/arm darwin/amd64 darwin/arm64 windows/amd64
COMPOSE ?= $(shell docker compose version >/dev/null 2>&1 && echo docker compose || echo docker-compose)
TOOL     = $(FAST_GC) $(GO) tool -modfile=tools/go.mod
PKGS    ?= ./...
# Every package is in one of four sets. The race detector has nothing to watch where the program
# under test is another process, or where there is only one goroutine. The simulation meets it in the nightly tier.
E2E_PKGS   := ./e2e ./e2e/apps
MODEL_PKGS := ./internal/testing/archtest ./internal/input/loadcsv ./internal/testing/manual ./sharding/replica ./sharding/multi
SIM_PKG    := ./internal/testing/sim
OTHER_PKGS  = $(call except,$(E2E_PKGS) $(MODEL_PKGS) $(SIM_PKG))
# Of the other packages, "make race" takes those that start a goroutine or have a test of the ci tier. "make test" is enough for the rest.
RACE_MARKS := ^[[:space:]]*go [a-z]|\.Go\(|AfterFunc\(|httptest\.New[A-Za-z]*Server|synctest\.Test|tier\.CI
RACE_PKGS   = $(filter $(shell grep -rlE --include='*.go' '$(RACE_MARKS)' . | sed 's|^\.|github.com/pacelinehq/paceline|; s|/[^/]*$$||' | uniq),$(OTHER_PKGS))
except      = $(filter-out $(1:.%=github.com/pacelinehq/paceline%),$(shell $(GO) list $(PKGS)))
# The packages of "make test-every-value".
STORE_PKGS := ./keyvalue/store ./keyvalue/job ./durablekeys/turns
# The tests that call fsmtest.CheckRules.
MUTATIONS := ^Test((Capacity|Failure|List|Moment|OneNode|Overlap|Pull|Restore|Retention|Rollout|RunFirst|Service|SickNode|Turn|Value|Watch|Repair)?Rules|RulesOfSalvage)$$
# What "make test-packages" and "make models" leave out. SKIP adds a pattern.
SKIP      :=
LEFT_OUT   = $(MUTATIONS)$(if $(SKIP),|$(SKIP))
# Many tests mostly wait. With only two packages at a time, one of two cores would wait with them.
JOBS    ?= $(shell [ "$$(getconf _NPROCESSORS_ONLN)" -le 2 ] && echo -p 3)
# The tier of the targets beyond "make test", and the number of random runs if not the tier's; see docs/testing.md.
TIER    ?= ci
SEEDS   ?=
# Each package's tests end within this time, or are stopped with a stack dump.
TIMEOUT ?= $(if $(filter nightly,$(TIER)),24h,25m)
# One set of flags for building, vetting and testing, so that Go compiles each package once.
# Tests and releases are linked without data for debuggers, so none is compiled.
export GOFLAGS := $(shell $(GO) env GOFLAGS) -trimpath -gcflags=all=-dwarf=false
export CGO_ENABLED := 0
# The race detector would wait a second at each program's end, and would map its own memory
# anew, in small pages, for each large allocation. It finds the same races either way.
export GORACE ?= atexit_sleep_ms=0 clear_shadow_mmap_threshold=1073741824 no_huge_pages_for_shadow=0
# The compiler and the linters take a fifth less time if they collect garbage less often. Tests keep the default.
FAST_GC := GOGC=300
# The readers of untrusted input: package and target.
FUZZ    ?= routing/http1:FuzzRequest routing/http1:FuzzResponse routing/http1:FuzzChunked \
           internal/input/loadcsv:FuzzRead internal/input/loadcsv:FuzzNumber internal/input/loadcsv:FuzzTime \
           routing/session:FuzzCookie routing:FuzzRoutes routing/discovery:FuzzMessage internal/input/dotenv:FuzzRead \
           internal/input/yamlfile:FuzzParse internal/input/units:FuzzParse cmd/node/config:FuzzResolve routing/cert/pemcert:FuzzParse \
           internal/input/textfile:FuzzRead internal/text/termtext:FuzzWriter internal/input/kvfile:FuzzReader volumes/volumecopy:FuzzStream \
           $(if $(filter nightly,$(TIER)), fsm:FuzzEntry fsm/affinity:FuzzDecode httpapi:FuzzPutTemplate keyvalue/resp/internal/luascript:FuzzParsers \
             durablekeys/keyserver:FuzzValues durablekeys/turnjson:FuzzTurn)
# A number of inputs, such as 1000x, or a time, such as 30s. The nightly parts set it in .ci/nightly.sh.
FUZZTIME ?= $(if $(filter nightly,$(TIER)),10000000x,100000x)

BUILD := $(FAST_GC) CGO_ENABLED=0 $(GO) build -trimpath -tags '$(TAGS)' -ldflags '$(LDFLAGS)'
# On Linux, timers may be a millisecond late: else each Go process wakes its monitor thread every 20 µs
# while it is busy. Vet is lint's: here it would read all dependencies once more.
testsum = { echo 1000000 >/proc/self/timerslack_ns; } 2>/dev/null; \
          $(FAST_GC) PACELINE_TIER=$(1) PACELINE_SEEDS=$(2) bin/testsum $(if $(SKIPS),-skips -slow 50) -- -exec 'env -u GOGC' -tags '$(TAGS)' -vet=off -timeout $(TIMEOUT)
TEST   = $(call testsum,$(TIER),$(SEEDS))
BENCH  = PACELINE_TIER=bench PACELINE_SEEDS=$(SEEDS) $(GO) test -count=1 -tags '$(TAGS)' -vet=off

LIST_TARGETS = awk -F ':.*\#\# ' '/^\#\#@/ {printf "%s%s\n", gap, substr($$0, 5); gap = "\n"} /^[a-z0-9-]+:.*\#\# / {printf "  %-16s %s\n", $$1, $$2}'

.DEFAULT_GOAL := help

##@ Every day

demo: build ## Run the failover demo: three nodes under load, with the leader killed
	bin/paceline demo --page bin/backtest.html

dev: build ## Start a local development cluster; NODES=3 sets its size
	bin/paceline dev --nodes $(or $(NODES),3)

build: ## Build the static binary into bin/paceline
	$(BUILD) -o bin/paceline ./cmd/paceline

check: bin/testsum check-format ## Check the format, the architecture rules and fsm; run it before each commit
	@$(call testsum,quick) ./internal/testing/archtest ./fsm/...

test: TIER = quick
test: bin/testsum ## Run the quick tier of all tests; needs only Go; PKGS=./cluster selects
	@$(TEST) $(JOBS) $(PKGS)

race: bin/testsum ## Run the in-process tests with the race detector; PKGS=./cluster selects; needs a C compiler
	@$(TEST) $(JOBS) -race $(ARGS) $(RACE_PKGS)

fmt: ## Format the code and its imports
	@files=$$(git ls-files -co --exclude-standard '*.go' | grep -v /testdata/); \
		$(TOOL) goimports -local github.com/pacelinehq/paceline -w $$files && gofmt -s -w $$files

lint: vet staticcheck errcheck ## Run vet, staticcheck and errcheck, and list dead code
	-@$(TOOL) deadcode -tags '$(TAGS)' -test ./... | sed 's/^/dead code: /'

docs: ## Generate the OpenAPI document and docs/reference from the code
	$(GO) test -tags '$(TAGS)' -vet=off ./httpapi -run '^TestFieldDocs$$' -update
	$(GO) test -tags '$(TAGS)' -vet=off ./httpapi -run '^TestOpenAPIGolden$$' -update
	$(GO) test -tags '$(TAGS)' -vet=off ./internal/testing/manual -run '^TestReferenceIsCurrent$$' -update

clean: ## Remove everything that was built
	rm -rf bin build dist

nightly: ## Run the long forms, which take hours; PARTS=sim selects, SEEDS=20 shortens
	@.ci/run $(or $(PARTS:%=nightly-%),nightly)

help: ## Show the common targets
	@sed '/^##@ Releases/,$$d' Makefile | $(LIST_TARGETS)

help-all: ## Show all targets: releases, more tests and benchmarks
	@cat $(MAKEFILE_LIST) | $(LIST_TARGETS)

##@ Containers and packages

compose-up: image ## Start three nodes as containers, without a registry; COMPOSE_PROFILES=five starts five
	$(COMPOSE) up -d --no-build

demo-compose: build ## Run the failover demo on containers of its own: the leader is killed, frozen and partitioned
	@$(MAKE) --no-print-directory image IMAGE=paceline:demo
	bin/paceline demo compose

compose-down: ## Stop the containers; their data stays in the volumes
	$(COMPOSE) --profile five down

image: ## Build the container image from scratch; needs no registry
	@mkdir -p build/rootfs/data/tmp build/rootfs/keys build/rootfs/etc/ssl/certs
	@for f in /etc/ssl/certs/ca-certificates.crt /etc/pki/tls/certs/ca-bundle.crt /etc/ssl/cert.pem; do \
		if [ -r $$f ]; then cp $$f build/rootfs/etc/ssl/certs/ca-certificates.crt; break; fi; done
	GOOS=linux $(BUILD) -o build/paceline ./cmd/paceline
	@cp LICENSE build/rootfs/ && GOOS=linux GO='$(GO)' tools/licenses.sh >build/rootfs/THIRD_PARTY_LICENSES
	docker build -f Dockerfile.local -t $(IMAGE) .

dist: ## Build archives, .deb packages and checksums into dist/; PLATFORMS=linux/amd64 builds only that
	@GO='$(GO)' TAGS='$(TAGS)' LDFLAGS='$(LDFLAGS)' VERSION='$(VERSION)' DIST='$(DIST)' tools/dist.sh $(PLATFORMS)

##@ Releases

build-windows: ## Build bin/paceline.exe, which has the client commands for Windows
	GOOS=windows GOARCH=amd64 $(BUILD) -o bin/paceline.exe ./cmd/paceline

build-xds: ## Build bin/paceline-xds, which adds the xDS server for gRPC clients (about 18 MB larger)
	cd cmd/paceline-xds && $(BUILD) -o ../../bin/paceline-xds .

release-data: ## Write the test data of a new release, RELEASE=97b98e1, with its own code; not as root
	PACELINE_TIER=ci $(GO) test -count=1 -tags '$(TAGS)' -vet=off -run TestWriteFixture ./e2e -fixture '$(or $(RELEASE),$(error name the release: RELEASE=HASH))'
	fsm/testdata/releases/record.sh '$(RELEASE)'

##@ Code and docs

check-format:
	@out=$$(find . -name '*.go' -exec "$$($(GO) env GOROOT)/bin/gofmt" -s -l {} +) || exit; \
		if [ -n "$$out" ]; then echo "not formatted (make fmt):"; echo "$$out"; exit 1; fi

vet:
	$(FAST_GC) $(GO) vet -tags '$(TAGS)' ./...

vet-darwin: ## Vet all packages and their tests for macOS
	GOOS=darwin GOARCH=arm64 $(GO) vet -tags '$(TAGS)' ./...

staticcheck:
	$(TOOL) staticcheck -tags '$(TAGS)' ./...

errcheck:
	$(FAST_GC) tools/errcheck.sh

lint-js: ## Lint and type-check new JavaScript files; needs Debian's eslint and node-typescript
	tools/jscheck/check.sh

lint-py: ## Lint and type-check Python files; needs Debian's flake8 and mypy
	tools/pycheck/check.sh

screenshots: build ## Capture screenshots of a busy cluster's web UI in docs/img/ui-*.png; needs Chromium, takes five minutes
	cd e2e/browser && PACELINE_BIN='$(CURDIR)/bin/paceline' $(GO) test -count=1 -v -run '^TestScreenshots$$' . -screenshots '$(CURDIR)/docs/img' $(ARGS)

##@ More tests (.ci/run runs what a change must pass)

test-packages: bin/testsum ## Run the in-process tests without the race detector; ARGS selects tests
	@$(TEST) $(JOBS) -skip '$(LEFT_OUT)' $(ARGS) $(OTHER_PKGS)

in-process-packages:
	@echo $(call except,$(E2E_PKGS))

test-every-value: bin/testsum ## Test stores that leave every value in their log, also small ones; PKGS=./keyvalue/store selects
	@export PACELINE_EVERY_VALUE=1; $(TEST) $(JOBS) -skip '$(LEFT_OUT)' $(ARGS) $(if $(filter ./...,$(PKGS)),$(STORE_PKGS),$(PKGS))

test-e2e: bin/testsum ## Test real processes under real faults; ARGS="-run Kill" selects
	@$(TEST) -count=1 $(ARGS) ./e2e

test-apps: bin/testsum ## Test Django, Node.js, nginx, gRPC, HTTPS and the shop; APPS=django,shop selects; as root, installs Debian's packages
	@e2e/apps/install.sh
	@$(TEST) -count=1 $(ARGS) ./e2e/apps -args -apps '$(or $(APPS),all)'

test-compose: bin/testsum ## Take the tour and the faults with docker-compose.yml; SEEDS=1 shortens it; needs a Docker engine
	@$(call testsum,nightly,$(SEEDS)) -timeout 2h -count=1 -run TestCompose ./e2e

test-ui: ## Test the web UI in a real browser; TIER=nightly adds the wide screen and the Tab key; needs Chromium
	cd e2e/browser && PACELINE_TIER=$(TIER) $(GO) test -count=1 -timeout $(TIMEOUT) $(ARGS) ./...

test-openapi: ## Validate the OpenAPI document, generate a client from it, and take the tour with that
	cd e2e/openapi && $(GO) test -count=1 -vet=off -timeout $(TIMEOUT) ./...

sim: TIMEOUT = 24h
sim: bin/testsum ## Simulate clusters under faults; SEEDS=1000 for more
	@$(TEST) $(ARGS) $(SIM_PKG)

stress: BASE ?= $(shell git merge-base HEAD @{upstream} 2>/dev/null || echo HEAD)
stress: bin/testsum ## Run the tests that your change has added or touched 20 times beside a busy loop; BASE=HEAD~3 names the commit before it
	@PACELINE_TIER=$(TIER) tools/stress.sh '$(BASE)' $(or $(COUNT),20) -tags '$(TAGS)' -vet=off -timeout 6h $(ARGS)

fuzz: ## Fuzz each target with 100,000 inputs; FUZZTIME=30s or FUZZTIME=1000x sets another length
	@set -e; for t in $(FUZZ); do echo "fuzz $$t"; \
		$(GO) test -tags '$(TAGS)' -vet=off -run '^$$' -fuzz "^$${t#*:}$$" -fuzztime $(FUZZTIME) -fuzzminimizetime 100x ./$${t%:*}; done

fuzz-targets: ## List the targets of "make fuzz"; TIER=nightly has more
	@printf '%s\n' $(FUZZ)

cover: bin/testsum ## Measure what "make test" covers of each package, into bin/cover.html
	@$(call testsum,quick) $(JOBS) -coverprofile bin/cover.out $(PKGS)
	@$(GO) tool cover -html bin/cover.out -o bin/cover.html
	@$(GO) tool cover -func bin/cover.out | awk 'END {print $$NF " of the statements; see bin/cover.html"}'

bin/testsum: tools/testsum/main.go tools/testsum/summary.go
	@cd tools && CGO_ENABLED=0 $(GO) build -o ../bin/testsum ./testsum

##@ Long tests

models: bin/testsum ## Walk through the models of replication a million times; SEEDS=1000 for fewer
	@$(call testsum,nightly,$(SEEDS)) -timeout 24h -skip '$(LEFT_OUT)' $(ARGS) $(MODEL_PKGS)

mutations: bin/testsum ## Take each rule out of the planners and of replication, and expect their tests to fail
	@$(call testsum,nightly) -timeout 6h -run '$(MUTATIONS)' $(sort $(dir $(shell grep -rl --include='*_test.go' fsmtest.CheckRules .)))

sim-pools: ## Simulate a node pool with a faulty provider through 500 leader losses, and with planted bugs
	$(BENCH) -timeout 1h -run 'TestPoolLeaderLosses|TestPlantedPoolBugs' -v ./internal/testing/sim

sim-reshards: SEEDS = 12
sim-reshards: ## Simulate reshards with faults at every step (SEEDS runs), and with planted bugs
	$(BENCH) -timeout 6h -run 'TestReshardSeeds|TestPlantedReshardBugs' -v ./internal/testing/sim

test-ansible: bin/testsum ## Test deploy/ansible with three machines; needs ansible-playbook and root
	@$(call testsum,nightly) -count=1 -run TestAnsible ./e2e

test-systemd: bin/testsum ## Test the unit under Debian 12 and 13, upgrades in place, and the isolation; needs root, debootstrap and systemd-nspawn; VM=1 adds cgroup v2 in QEMU
	@$(call testsum,nightly) -count=1 -timeout 40m -run '^TestSystemd$(if $(VM),,(UpgradeInPlace|Isolation)?$$)' ./e2e

test-install: bin/testsum ## Run the demo from the .deb, from the archive and from go install; needs the same
	@$(call testsum,nightly) -count=1 -timeout 40m -run '^TestInstall$$' ./e2e

# The build of the container image has no bench/.
-include bench/benchmarks.mk

.PHONY: $(shell awk -F : '/^[a-z0-9-]+:/ {print $$1}' $(MAKEFILE_LIST))
