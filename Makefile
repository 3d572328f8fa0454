# Everything here is a shortcut: `go build ./cmd/tagma` and `go test ./...` suffice.

GO          ?= go
FUZZTIME    ?= 30s
MUTATED     ?= 3000000
RUNS        ?= 200
GIVEN_SEED  := $(SEED)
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

GENERATORS = $(sort $(dir $(shell grep -rl --include='*_test.go' '/internal/test/reference"' .)))
docs: ## regenerate the generated pages of the manual from the code
	$(GO) test -count=1 $(GENERATORS) -run '^TestReference' -update-reference

package: ## only the archives and Debian packages in dist, which needs no root (ARCHES)
	built=$$(mktemp -d) && trap 'rm -rf "$$built"' EXIT && \
	scripts/packages.sh $$(sed -n 's/^const Version = "\(.*\)"$$/\1/p' internal/base/release/*.go) "$$built" $(ARCHES) && \
	mkdir -p dist && rm -f dist/tagma_*.deb dist/tagma_*.tar.gz && mv "$$built"/* dist

release: ## archives, Debian packages, images, the chart and checksums in dist; publishes nothing (ARCHES)
	scripts/release.sh $(ARCHES)

clean: ## remove bin and dist (a demo cluster's folder is data and stays)
	rm -rf bin dist

##@ Tests and linters

test: ## the quick tier of tests
	TIER=quick $(GO) test ./...

check-all: ## what CI runs, and the full tier, the models, the console and the released manuals (STEPS: only those steps of .ci/run)
	.ci/run $(or $(STEPS),all)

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

compat: ## check the data and protocols of every release, and the commands, routes and JSON of v0.8
	$(GO) test ./internal/test/compat/...
	$(GO) test -run '^TestReleased' ./internal/cli

upgrade: ## a cluster of v0.8 moves to this build, under load (UPGRADE_NODES, ONLY, SKIP)
	UPGRADE_NODES=$(or $(UPGRADE_NODES),12) $(GO) test -count=1 -timeout 30m -v -tags scaleout -parallel 1 -run '$(or $(ONLY),Upgrade)' -skip '^($(SKIP))$$' ./internal/test/compat

model: ## check the models of ordering and of the commit protocol, and their planted bugs (needs spin and a C compiler; ONLY: pattern)
	scripts/model.sh '$(ONLY)'

check-console: ## the web console of a demo, in a headless browser (needs chromium)
	$(BROWSERTEST)

##@ Campaigns

DESCRIPTION := \#\#
# ROW is the description of the campaign NAME. Only a campaign whose description mentions SEED takes one.
ROW = $(if $(filter $(NAME),$(SCENARIOS)),SEED,$(shell sed -n 's/^$(NAME):.*$(DESCRIPTION)//p' scripts/campaigns.mk))
campaign: ## run the campaign NAME, from SEED on if it has seeds
	$(if $(ROW),,$(error there is no campaign '$(NAME)'; set NAME to one that `make campaigns` lists))
	$(if $(GIVEN_SEED),$(if $(findstring SEED,$(ROW)),,$(error the campaign $(NAME) takes no seed; leave out SEED)))
	$(MAKE) $(if $(filter $(NAME),$(SCENARIOS)),cluster-campaign SCENARIO=)$(NAME)

campaigns: ## list the campaigns, with their variables and the programs that they need
	@$(LIST) scripts/campaigns.mk
	@printf '\nScenarios of the cluster simulation (RUNS, SEED)\n  %s\n' '$(SCENARIOS)'

# A test fails if these targets leave out a test of any module; see internal/test/arch/tiers.go.
LONG := test-full race lint fuzz mutants guards critical-mutants upgrade released-manuals campaign-sim crashes crashpoints corruption slow-stores store-repair divisions \
	whole-system cluster-sim cluster-interruptions cluster-large scale clients heavy-etcd shared-directory large-store smoke \
	live-short live mix mix-dynamodb mix-streams liars three-zones bank bank-restore bank-fairness scale-out scale-grow scale-nodes recovery-matrix table-splits table-lifecycle large-delete backup-transactions backup-long backup-offsite backup-traffic backup-jobs bench-backup \
	load-formats show-records show-faults show-steady show-table show-sync show-full \
	worst-operation check-root dynamodb-memory check-hosts hosts-overload hosts-copies hosts-soak fleet fleet-overload exhaustion \
	check-console console-screenshots check-monitoring check-chart check-release check-sandbox check-systemd check-kubernetes
long: ## the long tier: check-all, every seed, mutants and campaigns (hours; needs root, strace and the deployment tools; LONG: only those targets)
	.ci/run all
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

##@ Benchmarks

bench: build ## durable puts against the running demo cluster: CALLERS, SECONDS
	@set -e; for c in $(CALLERS); do echo "callers $$c"; \
		bin/tagma bench --workload put --callers $$c --seconds $(SECONDS) --value 128; done

performance: ## write docs/performance.md and the README's figures from three runs of this commit (about two hours; continues where it was stopped; needs root)
	$(GO) run -C bench . -record all -publish

bench-go: ## the packages' own benchmarks
	$(GO) test -run '^$$' -bench . -benchmem ./...
