# Everything here is a shortcut: `go build ./cmd/tagma` and `go test ./...` suffice.

GO          ?= go
FUZZTIME    ?= 30s
MUTATED     ?= 3000000
RUNS        ?= 200
SEED        ?= 1
MESSAGES    ?= 30000
LIVE        := $(GO) run ./cmd/tagma-live
STATICCHECK ?= honnef.co/go/tools/cmd/staticcheck@v0.8.2
# bench talks to a running cluster; `make demo` in another terminal starts one.
CALLERS     ?= 1 16 64 256
SECONDS     ?= 10

.DEFAULT_GOAL := help
# Every target is phony unless its name is a path.
.PHONY: $(shell sed -n 's/^\([a-z-]*\):.*/\1/p' $(MAKEFILE_LIST))

##@ Build and run

help: ## this list
	@awk -F ':.*## ' '/^##@ / { print "\n" substr($$0, 5) } /^[a-z-]+:.*## / { printf "  %-22s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

build: ## bin/tagma, static
	CGO_ENABLED=0 $(GO) build -trimpath -o bin/tagma ./cmd/tagma

demo: build ## a cluster of four replicas on this machine
	bin/tagma demo

docs: ## regenerate docs/reference/cli.md from the commands' help
	$(GO) test -count=1 ./cmd/tagma -run '^TestReference$$' -update-reference

clean: ## remove bin (a demo cluster's folder is data and stays)
	rm -rf bin

##@ Tests and linters

test: ## all tests
	$(GO) test ./...

test-full: ## all tests, with every seed of the seeded ones
	TIER=long $(GO) test -count=1 -timeout 30m ./...

race: ## all tests under the race detector (slow; needs a C compiler)
	CGO_ENABLED=1 GORACE=history_size=7 $(GO) test -race -short ./...

vet: ## go vet
	$(GO) vet ./...

lint: ## golangci-lint on every module, and a test of its configuration (DIRS: only there)
	scripts/lint.sh $(DIRS)

staticcheck: ## staticcheck (downloads it on first use)
	$(GO) run $(STATICCHECK) ./...

fuzz: ## every fuzz target for FUZZTIME (FUZZ=pattern: only those)
	FUZZ="$(FUZZ)" FUZZTIME=$(FUZZTIME) scripts/fuzz.sh

campaign-fuzz: ## like fuzz, after MUTATED mutations of each target's seed corpus
	FUZZ="$(FUZZ)" MUTATED=$(MUTATED) FUZZTIME=$(FUZZTIME) scripts/fuzz.sh

##@ Compatibility with the releases

compat: ## check data, protocols 1 to 3, Go API, commands, routes and JSON against the releases
	TIER=full $(GO) test ./internal/test/compat/...
	$(GO) test -run '^TestReleased' ./cmd/...

upgrade: ## twelve nodes of the last release move to this build and its protocol, under load (UPGRADE_NODES)
	TIER=full UPGRADE_NODES=$(or $(UPGRADE_NODES),12) $(GO) test -count=1 -timeout 30m -v -tags scaleout -parallel 1 -run 'Upgrade' ./internal/test/compat

golden: ## record the golden files of those checks from the source of the releases
	scripts/golden.sh

##@ Simulation of one group

campaign-sim: build ## RUNS simulated runs of at least MESSAGES messages at each protocol version, from SEED on
	bin/tagma sim --runs $(RUNS) --seed $(SEED) --messages $(MESSAGES)
	for version in 2 1; do bin/tagma sim --protocol $$version --runs $(RUNS) --seed $(SEED) --messages $(MESSAGES) || exit; done

crashes: ## 500 simulated runs of power losses on the crashable file system
	SIM_RUNS=500 SIM_SEED=1 SIM_CRASH=1 $(GO) test -count=1 -timeout 30m -run 'Campaign$$' -v ./sim

crashpoints: ## power loss at POINTS points of simulated runs, from round SEED on
	SIM_ROUND=$(SEED) SIM_POINTS=$(or $(POINTS),10000) $(GO) test -count=1 -timeout 5h -run 'Outages$$' -v ./sim

divisions: ## every run of a small group that is divided three times
	SIM_PERIODS=3 $(GO) test -count=1 -timeout 2h -run 'Divisions$$' -v ./sim

##@ Simulation of a cluster

SCENARIO    ?= moves
CLUSTER_SIM  = CLUSTER_SCENARIO=$(SCENARIO) CLUSTER_SEED=$(SEED) $(GO) test -count=1 -timeout 5h -v ./sim/internal/cluster
cluster-sim: ## simulated clusters: 1,000 seeds of governance and 2,000 each of moves, splits and transactions, from SEED on
	$(MAKE) cluster-campaign SCENARIO=governance RUNS=1000
	$(MAKE) cluster-campaign SCENARIO=moves RUNS=2000
	$(MAKE) cluster-campaign SCENARIO=splits RUNS=2000
	$(MAKE) cluster-campaign SCENARIO=transactions RUNS=2000

cluster-large: ## one simulated cluster of 1,000 nodes (NODES) with a liar, writes, a new client, a join and a failure
	CLUSTER_NODES=$(or $(NODES),1000) $(CLUSTER_SIM) -tags scaleout -run TestLargeCluster

cluster-interruptions: ## every interruption at every step of moves, splits, seat changes and keyspace changes
	CLUSTER_ALL=1 $(CLUSTER_SIM) -run TestInterruptionAtEveryStep

cluster-campaign: ## RUNS seeds of one SCENARIO of that simulation
	CLUSTER_RUNS=$(RUNS) $(CLUSTER_SIM) -run Campaign

cluster-replay: ## print the events of one SEED of a SCENARIO
	$(CLUSTER_SIM) -run Replay

scale: ## the planner, directory and dissemination with modelled groups (SCALE: numbers of nodes)
	GOGC=400 SCALE_MEASURED="100 1000" SCALE="$(or $(SCALE),100 1000 10000 50000)" $(GO) test -count=1 -v -run 'Scale|Dynamo|JoinsCopyLittle|UnequalKeyspaces' ./internal/tool/scalesim

model: ## check the model of the commit protocol and its planted bugs (needs spin and a C compiler; ONLY: pattern)
	scripts/model.sh '$(ONLY)'

##@ Planted bugs

mutants: ## every planted bug must fail a test (MUTANTS=pattern: only those)
	MUTANTS="$${MUTANTS:-all}" $(GO) test -count=1 -timeout 0 -v -run TestMutants ./sim/mutants

##@ etcd's clients

ETCD := $(GO) test -C gateway/clients -count=1 -timeout 4h -v -run
clients: ## etcd's clients at length: random requests, events, leases, histories, a liar, kills
	for seed in 1 2 3 4; do SEED=$$seed OPS=50000 $(ETCD) 'Differences|Rules' || exit 1; done
	EVENTS=10000000 LEASES=1000 HISTORIES=100 $(ETCD) 'Events$$|Leases$$|Histories'
	TROUBLE=liar $(ETCD) .
	TROUBLE=kills $(ETCD) .

heavy-etcd: ## large workloads against etcd, Tagma, and Tagma with a liar, timed (HEAVY: size in percent; ONLY: name after TestHeavy)
	HEAVY=$(or $(HEAVY),100) $(ETCD) '^TestHeavy$(ONLY)'

smoke: ## programs that use etcd against a demo cluster (installs them): CLIENTS
	gateway/clients/smoke/run.sh $(CLIENTS)

##@ Real processes

live: build ## kill -9 of real replicas under load: SINGLE cycles of one, ALL cycles of all
	$(LIVE) kills --single $(or $(SINGLE),40) --all $(or $(ALL),10) --limit $(or $(LIMIT),1h)

scale-out: ## real processes grow to 12 nodes, drain and evict under load; moves under etcd's clients
	$(GO) test -count=1 -timeout 30m -v -tags scaleout -run 'ScaleOut$(ONLY)' ./internal/test/compat
	CALL_SECONDS=5 ROUND_TRIPS=10 $(ETCD) MoveUnderEtcdClients

recovery-matrix: ## five and eight real nodes lose each kind of pair under load, and recover through interruptions (ONLY: subtests)
	$(GO) test -count=1 -timeout 15m -v -tags scaleout -run '(EveryKindOfPair|QuorumDuringASplit)/$(ONLY)' ./cmd/tagma/recoverytest

RECORDS ?= bin/records.jsonl
bin/records.jsonl:
	mkdir -p bin && scripts/records.sh >$@

load-formats: $(RECORDS) ## 50,000 real records in four formats into a demo with a liar; prints the client's memory (Linux)
	mkdir -p bin && head -n 50000 $(RECORDS) >bin/50000.jsonl && test $$(wc -l <bin/50000.jsonl) -eq 50000
	LOAD_RECORDS=$(abspath bin/50000.jsonl) $(GO) test -count=1 -v -run TestLoadFormatsWithALiar ./cmd/tagma

table-lifecycle: build $(RECORDS) ## 50,000 real records through a table with a liar, a backup, a restore and a deletion; prints disk use
	head -n 50000 $(RECORDS) >bin/50000.jsonl && test $$(wc -l <bin/50000.jsonl) -eq 50000
	scripts/table-lifecycle.sh bin/tagma bin/50000.jsonl

ROUNDS ?= 20
show-records: build $(RECORDS) ## real records through clusters with a liar, a killed primary, or both
	$(LIVE) show records --file $(RECORDS) --nodes 7 --byzantine 2=lie --kill
	$(LIVE) show records --file $(RECORDS) --byzantine 2=lie
	$(LIVE) show records --file $(RECORDS) --kill
	head -n 3000 $(RECORDS) >bin/few.jsonl
	for c in 0=mute 2=mute 0=lie 2=lie 0=equivocate 2=equivocate 0=corrupt 2=delay 2=flood; do $(LIVE) show records --file bin/few.jsonl --byzantine $$c || exit 1; done

show-faults: build $(RECORDS) ## ROUNDS times kill -9 of all and of the primary; an idle minute
	$(LIVE) show crash --rounds $(ROUNDS)
	$(LIVE) show primary --rounds $(ROUNDS)
	$(LIVE) show idle --file $(RECORDS)

show-sync: build ## no acknowledgement before the sync (needs strace)
	$(LIVE) show sync

show-full: build ## a small disk fills up and is freed again (needs root, for a tmpfs)
	$(LIVE) show full

table-splits: ## a shard splits twice on four nodes in one process, under writers, counters, scans, a lease and a watch; a backup in mid-split is restored
	$(GO) test -count=1 -v -tags scaleout -run TestShardSplitsUnderLoad ./client
	$(GO) test -count=1 -v -tags scaleout -run TestBackupInTheMiddleOfASplit ./cmd/tagma/recoverytest

backup-transactions: ## full and incremental backups of five groups under transfers, and the restore of one that has a lock
	$(GO) test -count=1 -v -tags scaleout -run TestBackupsHoldWholeTransactions ./node/internal/restore

show-table: ## a million records through a table on eight nodes, with moves and a liar (TABLE_RECORDS)
	TABLE_RECORDS=$(or $(TABLE_RECORDS),1000000) $(GO) test -count=1 -v -run TestTableSurvives ./cmd/tagma

bin/fields.jsonl:
	mkdir -p bin && scripts/records.sh fields >$@

scale-grow: build bin/fields.jsonl ## a million real records into a table while four nodes grow to 32, with a liar and kills (ARGS)
	$(LIVE) scale grow $(ARGS)

scale-balance: build ## how evenly up to 64 nodes share one table's CPU time, bytes and load (ARGS)
	$(LIVE) scale balance $(ARGS)

scale-split: build ## the longest write while a shard splits under 2,000 writes/s (ARGS)
	$(LIVE) scale split $(ARGS)

scale-nodes: build ## 128 node processes: a join, writes, a new client, and idle memory and CPU time (ARGS)
	$(LIVE) scale nodes $(ARGS)

bank: build ## transfers on twelve nodes with splits, moves, slow links, kills, a liar and a hostile client; checks totals and histories (ARGS)
	$(LIVE) bank run $(ARGS)

show-steady: build ## ten minutes of saturating load without a view change
	$(LIVE) show steady --time 10m

##@ Hosts with limited links (need root)

host-tools: ## install iproute2 and nftables
	scripts/install-host-tools.sh

check-hosts: host-tools ## the rate limits, loss, cuts and CPU limits of those hosts work on this machine
	$(GO) test -tags hosts -count=1 -v ./internal/tool/netns

hosts-overload: build host-tools ## link rates, value sizes and up to ten times the load that fits (ARGS)
	$(LIVE) hosts overload $(ARGS)

hosts-copies: build host-tools ## a move, a backup, a state transfer and a drain on slow links and busy CPUs (ARGS)
	$(LIVE) hosts copies $(ARGS)

hosts-soak: build host-tools ## twelve hosts with changing bandwidth, loss, cuts, kills, moves and a liar (DURATION, ARGS)
	$(LIVE) hosts soak --time $(or $(DURATION),30m) $(ARGS)

bench-links: host-tools ## etcd and Tagma on the same limited links, from one and four client hosts (ARGS)
	$(GO) run -C bench . -workloads links $(ARGS)

##@ Deployment and the console

DEPLOYCHECK := $(GO) test -tags deploy -count=1 -timeout 30m -v ./internal/test/deploycheck -run
check-monitoring: ## dashboard and alerts against a live cluster (needs prometheus, promtool)
	$(DEPLOYCHECK) Monitoring

check-chart: ## Helm chart and Compose file (needs helm, kubectl, kube-apiserver, kube-controller-manager, etcd, openssl, docker-compose)
	$(DEPLOYCHECK) 'Chart|Compose'

check-release: ## packages and go install of the last commit (needs goreleaser, dpkg, systemd, perl)
	$(DEPLOYCHECK) Release

BROWSERTEST := $(GO) test -C internal/tool/console/browsertest -count=1
check-console: ## the web console of a demo, in a headless browser (needs chromium)
	$(BROWSERTEST)

console-screenshots: ## every view of the console, into bin/screenshots (needs chromium)
	mkdir -p bin/screenshots
	SCREENSHOTS="$(CURDIR)/bin/screenshots" $(BROWSERTEST) -tags screenshots -run Screenshots

##@ Benchmarks

bench: build ## durable puts against the running demo cluster: CALLERS, SECONDS
	@set -e; for c in $(CALLERS); do echo "callers $$c"; \
		bin/tagma bench --workload put --callers $$c --seconds $(SECONDS) --value 128; done

bench-table: build ## table puts against keyspace puts, with 256 callers on four nodes
	$(LIVE) show table --time $(or $(DURATION),30s)

bench-transactions: build ## transfers over two groups against those within a route, and beside a hostile client (ARGS; BEFORE: a binary to compare puts with)
	$(LIVE) bank bench $(if $(BEFORE),--before $(BEFORE)) $(ARGS)

bench-zones: build ## latency across four zones, and five minutes without a view change (DURATION)
	$(LIVE) show zones --time $(or $(DURATION),5m)

bench-go: ## the packages' own benchmarks
	$(GO) test -run '^$$' -bench . -benchmem ./...

proof-size: ## size and cost of a verified read of one key among a million
	$(GO) test -run '^$$' -bench KeyAmongAMillion -benchtime 1000x ./internal/state/proof
