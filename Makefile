# Everything here is a shortcut: `go build ./cmd/tagma` and `go test ./...` suffice.

GO          ?= go
FUZZTIME    ?= 30s
MUTATED     ?= 3000000
RUNS        ?= 200
SEED        ?= 1
MESSAGES    ?= 30000
ARCHES      ?= amd64 arm64
LIVE        := $(GO) run ./cmd/tagma-live
ETCD        := $(GO) test -C gateway/clients -count=1 -timeout 4h -v -run
BROWSERTEST := $(GO) test -C internal/tool/console/browsertest -count=1
STATICCHECK ?= honnef.co/go/tools/cmd/staticcheck@v0.8.2
# bench talks to a running cluster; `make demo` in another terminal starts one.
CALLERS     ?= 1 16 64 256
SECONDS     ?= 10

# A target that names a test must run it, even if the quick tier leaves it out.
export TIER := $(if $(filter-out quick,$(TIER)),$(TIER),full)

# All targets share one build cache with .ci/run and with other clones.
export GOFLAGS := $(filter-out -trimpath,$(shell $(GO) env GOFLAGS)) -trimpath

include scripts/campaigns.mk

.DEFAULT_GOAL := help
# Every target is phony unless its name is a path.
.PHONY: $(shell sed -n 's/^\([a-z-]*\):.*/\1/p' $(MAKEFILE_LIST))

##@ Build and run

LIST = awk -F ':.*\#\# ' '/^\#\#@ / { print "\n" substr($$0, 5) } /^[a-z-]+:.*\#\# / { printf "  %-22s %s\n", $$1, $$2 }'
help: ## this list
	@$(LIST) Makefile

build: ## bin/tagma, static
	CGO_ENABLED=0 $(GO) build -trimpath -o bin/tagma ./cmd/tagma

demo: build ## a cluster of four replicas on this machine
	bin/tagma demo

docs: ## regenerate docs/reference/cli.md from the commands' help
	$(GO) test -count=1 ./internal/cli -run '^TestReference$$' -update-reference

release: ## archives, Debian packages, images, the chart and checksums in dist; publishes nothing (ARCHES)
	scripts/release.sh $(ARCHES)

clean: ## remove bin and dist (a demo cluster's folder is data and stays)
	rm -rf bin dist

##@ Tests and linters

test: ## the quick tier of tests; .ci/run has the full tier
	TIER=quick $(GO) test ./...

# The overload tests must finish their bursts in time, so nothing runs beside them.
test-full: ## all of go test, with the long tier's tests and every seed of the seeded tests
	TIER=long $(GO) test -count=1 -timeout 1h -skip '^TestOverload$$' ./...
	TIER=long $(GO) test -count=1 -timeout 1h -run '^TestOverload$$' ./internal/test/modules
	TIER=long $(GO) test -C bench -count=1 -timeout 1h ./...

race: ## the full tier of the concurrent packages under the race detector (slow; needs a C compiler)
	TIER=full scripts/race.sh

vet: ## go vet
	$(GO) vet ./...

lint: ## golangci-lint on every module, and a test of its configuration (DIRS: only there)
	scripts/lint.sh $(DIRS)

compat: ## check data, protocols 1 to 6, Go API, commands, routes and JSON against the releases
	$(GO) test ./internal/test/compat/...
	$(GO) test -run '^TestReleased' ./cmd/... ./internal/cli

upgrade: ## a cluster of the newest release moves to this build, under load (TIER=long: of every release; UPGRADE_NODES, SKIP)
	UPGRADE_NODES=$(or $(UPGRADE_NODES),12) $(GO) test -count=1 -timeout 30m -v -tags scaleout -parallel 1 -run 'Upgrade' -skip '^($(SKIP))$$' ./internal/test/compat

model: ## check the models of ordering and of the commit protocol, and their planted bugs (needs spin and a C compiler; ONLY: pattern)
	scripts/model.sh '$(ONLY)'

check-console: ## the web console of a demo, in a headless browser (needs chromium)
	$(BROWSERTEST)

check-root: ## commands that root runs in other users' directories (needs root)
	$(GO) test -count=1 -tags root -run '^TestRoot' ./internal/base/asowner ./node/internal/scratch ./internal/tool/health ./internal/cli

##@ Campaigns

# A test fails if these targets leave out a test of any module; see internal/test/arch/tiers.go.
LONG := test-full race lint fuzz mutants guards critical-mutants upgrade campaign-sim crashes crashpoints corruption store-repair divisions \
	whole-system cluster-sim cluster-interruptions cluster-large scale clients heavy-etcd shared-directory large-store smoke \
	live-short live mix liars three-zones bank bank-restore bank-fairness scale-out scale-grow scale-nodes recovery-matrix table-splits table-lifecycle backup-transactions backup-offsite backup-traffic bench-backup \
	load-formats show-records show-faults show-steady show-table show-sync show-full \
	check-root check-hosts hosts-overload hosts-copies hosts-soak fleet fleet-overload fleet-released exhaustion \
	check-console console-screenshots check-monitoring check-chart check-release check-sandbox check-systemd check-kubernetes
long: ## the long tier: .ci/run, every seed, mutants and campaigns (hours; needs root, strace and the deployment tools; LONG: only those targets)
	.ci/run
	$(MAKE) --keep-going --jobs=1 TIER=long $(LONG)

fuzz: ## every fuzz target for FUZZTIME (FUZZ=pattern: only those)
	FUZZ="$(FUZZ)" FUZZTIME=$(FUZZTIME) scripts/fuzz.sh

mutants: ## every planted bug must fail a test (MUTANTS=pattern: only those)
	MUTANTS="$${MUTANTS:-all}" $(GO) test -count=1 -timeout 0 -v -run TestMutants ./sim/mutants

# These targets run the quick tier. docs/internals/testing.md#generated-mutants describes their variables.
MUTATE = ./internal/test/mutate -packages '$(PACKAGES)' -since '$(SINCE)' -only '$(value ONLY)' $(if $(NEAR),-near) $(if $(FOR),-for $(FOR)) $(ARGS)
guards: ## every check of the replicas and the client must refuse in a test, or be listed (PACKAGES, SINCE)
	$(GO) run $(MUTATE) guards

critical-mutants: ## every mutant of a quorum size or a sync must be killed, or be listed (Linux; PACKAGES, SINCE, ONLY)
	$(GO) run -exec scripts/sandbox.sh $(MUTATE) critical

mutation-sample: ## judge SIZE generated mutants of the replicas, drawn uniformly by SEED (Linux; ONLY)
	$(GO) run -exec scripts/sandbox.sh $(MUTATE) -seed $(SEED) -size $(or $(SIZE),200) sample

# The protocol versions from the newest down to 1. They come from the source, so that `make -n` builds nothing.
PROTOCOLS = $(shell sed -n 's/^[[:space:]]*Newest = V\([0-9]*\)$$/\1 -1 1/p' internal/cluster/protocol/upgrade.go | xargs seq)

campaign-sim: build ## RUNS simulated runs of at least MESSAGES messages at each protocol version, from SEED on
	for version in $(PROTOCOLS); do bin/tagma sim --protocol $$version --runs $(RUNS) --seed $(SEED) --messages $(MESSAGES) || exit; done

cluster-sim: ## simulated clusters: 1,000 seeds each of governance, machines, restores, hostile-tenant and selective-lies, and 2,000 each of moves, splits, transactions, watches, events, ranges, clock-faults, zones and convictions, from SEED on
	$(MAKE) cluster-campaign SCENARIO=governance RUNS=1000
	$(MAKE) cluster-campaign SCENARIO=moves RUNS=2000
	$(MAKE) cluster-campaign SCENARIO=splits RUNS=2000
	$(MAKE) cluster-campaign SCENARIO=convictions RUNS=2000
	$(MAKE) cluster-campaign SCENARIO=restores RUNS=1000
	$(MAKE) cluster-campaign SCENARIO=machines RUNS=1000
	$(MAKE) cluster-campaign SCENARIO=transactions RUNS=2000
	$(MAKE) cluster-campaign SCENARIO=watches RUNS=2000
	$(MAKE) cluster-campaign SCENARIO=events RUNS=2000
	$(MAKE) cluster-campaign SCENARIO=ranges RUNS=2000
	$(MAKE) cluster-campaign SCENARIO=clock-faults RUNS=2000
	$(MAKE) cluster-campaign SCENARIO=zones RUNS=2000
	$(MAKE) cluster-campaign SCENARIO=hostile-tenant RUNS=1000
	$(MAKE) cluster-campaign SCENARIO=selective-lies RUNS=1000

whole-system: ## RUNS runs of real nodes, clients and gateways in virtual time, with power losses, bad links and a liar, from SEED on
	WHOLE_SEED=$(SEED) WHOLE_RUNS=$(RUNS) $(GO) test -count=1 -timeout $$((10 + $(RUNS)))m -v ./internal/test/wholesystem

clients: ## etcd's clients at length: random requests, events, leases, histories, its robustness suite, a liar, kills
	for seed in 1 2 3 4; do SEED=$$seed OPS=50000 $(ETCD) 'Differences|Rules' || exit 1; done
	EVENTS=10000000 LEASES=1000 HISTORIES=100 $(ETCD) 'Events$$|Leases$$|Histories'
	ROBUSTNESS=10 $(ETCD) Robustness
	AWAIT_ETCD_COMPACTOR=1 $(ETCD) CompactionByRevision
	TROUBLE=liar $(ETCD) .
	TROUBLE=kills $(ETCD) .

CAMPAIGN ?= kills --single $(or $(SINGLE),40) --all $(or $(ALL),10) --limit $(or $(LIMIT),1h)
live: build ## a CAMPAIGN on real processes, with flags in ARGS (default: kills; CAMPAIGN=help lists all)
	$(LIVE) $(CAMPAIGN) $(ARGS)

campaigns: ## list the specialised campaigns, checks and measurements
	@$(LIST) scripts/campaigns.mk

##@ Benchmarks

bench: build ## durable puts against the running demo cluster: CALLERS, SECONDS
	@set -e; for c in $(CALLERS); do echo "callers $$c"; \
		bin/tagma bench --workload put --callers $$c --seconds $(SECONDS) --value 128; done

bench-go: ## the packages' own benchmarks
	$(GO) test -run '^$$' -bench . -benchmem ./...
