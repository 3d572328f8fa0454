# The table of campaigns. Each rule with a description is one row: `make campaigns` lists it, and
# `make campaign NAME=… SEED=…` runs it, as does its own name. A row passes SEED on in the form that its program reads.

##@ Tests and linters

staticcheck: ## staticcheck (downloads it on first use)
	$(GO) run $(STATICCHECK) ./...

campaign-fuzz: ## like fuzz, after MUTATED mutations of each target's seed corpus
	FUZZ="$(FUZZ)" MUTATED=$(MUTATED) FUZZTIME=$(FUZZTIME) scripts/fuzz.sh

mutation-sample: ## judge SIZE generated mutants of the replicas, drawn uniformly by SEED (Linux; PACKAGES, ONLY)
	$(GO) run -exec scripts/sandbox.sh $(MUTATE) -seed $(SEED) -size $(or $(SIZE),200) sample

whole-past: ## 1,000 seeds of transfers across skewed groups, whose dumps, past reads and reverts must keep the total
	TIER=long $(GO) test -count=1 -run '^TestPastHasWholeTransactions$$' ./client

worst-operation: ## no operation that a hostile tenant draws with SEED holds a node's loop for 100 ms of CPU time (Linux; HABITS)
	WORST_SEED=$(SEED) WORST_HABITS=$(HABITS) $(GO) test -count=1 -tags timed -timeout 1h -run '^TestWorstOperation$$' -bench '^$$' -v ./internal/host/exec

check-root: ## commands that root runs in other users' directories (needs root)
	$(GO) test -count=1 -tags root -run '^TestRoot' ./internal/base/asowner ./node/internal/scratch ./internal/tool/health ./internal/cli

dynamodb-memory: ## a DynamoDB gateway survives floods and a million wrong names under a limit of twice its budget, and takes the largest legal requests (needs root)
	$(GO) test -count=1 -tags root -timeout 1h -run '^TestRoot' -v ./internal/server/dynamo

##@ Compatibility with the releases

golden: ## record the golden files of those checks from the source of the last release
	scripts/golden.sh

released-manuals: ## the commands in the manual of v0.8 give the same exit codes with this build (ONLY: scenario)
	TIER=long $(GO) test -C gateway/clients -count=1 -timeout 1h -parallel 4 -run '^TestReleasedManuals$$/$(ONLY)'

##@ Simulation of one group

campaign-sim: build ## RUNS simulated runs of at least MESSAGES messages, from SEED on
	bin/tagma sim --runs $(RUNS) --seed $(SEED) --messages $(MESSAGES)

crashes: ## 500 simulated runs of power losses on the crashable file system, from SEED on
	SIM_RUNS=500 SIM_SEED=$(SEED) SIM_CRASH=1 $(GO) test -count=1 -timeout 30m -run 'Campaign$$' -v ./sim

crashpoints: ## power loss at POINTS points of simulated runs, from round SEED on
	SIM_ROUND=$(SEED) SIM_POINTS=$(or $(POINTS),10000) $(GO) test -count=1 -timeout 5h -run 'Outages$$' -v ./sim

corruption: ## 2,000 simulated runs with a liar and a corrupt WAL at every replica, and as many with damaged stores, from SEED on
	SIM_RUNS=2000 SIM_SEED=$(SEED) $(GO) test -count=1 -timeout 1h -run 'CorruptLogs$$|DamagedStores$$' -v ./sim

slow-stores: ## 1,000 simulated bulk loads with slow hashing and disks, beside a slow or faulty replica, from SEED on
	SIM_RUNS=1000 SIM_SEED=$(SEED) $(GO) test -count=1 -timeout 2h -run 'SlowStores$$' -v ./sim

store-repair: ## 200,000 real records with damage on every replica, and one bad block in a store of 1 GB (needs apt-cache and 12 GB of disk)
	TIER=long $(GO) test -count=1 -timeout 1h -v ./cmd/tagma/repairtest

divisions: ## every run of a small group that is divided three times (SEED)
	TIER=long SIM_PERIODS=3 SIM_SEED=$(SEED) $(GO) test -count=1 -timeout 2h -run 'Divisions$$' -v ./sim

##@ Simulation of a cluster

SCENARIO    ?= moves
CLUSTER_SIM  = CLUSTER_SCENARIO=$(SCENARIO) CLUSTER_SEED=$(SEED) $(GO) test -count=1 -timeout 5h -v ./sim/internal/cluster
SCENARIOS_1000 := removals governance restores machines hostile-tenant selective-lies stale-reads hosts room times
SCENARIOS_2000 := moves splits convictions transactions watches events ranges clock-faults zones
SCENARIOS      := $(SCENARIOS_1000) $(SCENARIOS_2000)

cluster-sim: ## 1,000 or 2,000 seeds of each scenario below, from SEED on
	for name in $(SCENARIOS_1000); do $(MAKE) cluster-campaign SCENARIO=$$name RUNS=1000 || exit; done
	for name in $(SCENARIOS_2000); do $(MAKE) cluster-campaign SCENARIO=$$name RUNS=2000 || exit; done

cluster-large: ## one simulated cluster of 1,000 nodes (NODES) with a liar, writes, a new client, a join and a failure (SEED)
	CLUSTER_NODES=$(or $(NODES),1000) $(CLUSTER_SIM) -tags scaleout -run TestLargeCluster

cluster-interruptions: ## every interruption at every step of moves, splits, seat changes and keyspace changes
	CLUSTER_ALL=1 $(CLUSTER_SIM) -run TestInterruptionAtEveryStep

cluster-campaign: ## RUNS seeds of one SCENARIO of that simulation, from SEED on
	CLUSTER_RUNS=$(RUNS) $(CLUSTER_SIM) -run Campaign

cluster-replay: ## print the events of one SEED of a SCENARIO
	$(CLUSTER_SIM) -run Replay

whole-system: ## RUNS runs of real nodes, clients and gateways in virtual time, with power losses, bad links and a liar, from SEED on
	WHOLE_SEED=$(SEED) WHOLE_RUNS=$(RUNS) $(GO) test -count=1 -timeout $$((10 + $(RUNS)))m -v ./internal/test/wholesystem

scale: ## the planner, directory and dissemination with modelled groups (SCALE: numbers of nodes)
	GOGC=400 SCALE_MEASURED="100 1000" SCALE="$(or $(SCALE),100 1000 10000 50000)" $(GO) test -count=1 -timeout 1h -v -run 'Scale|Dynamo|JoinsCopyLittle|UnequalKeyspaces|LargeTableSpreads' ./internal/tool/scalesim

##@ etcd's clients

clients: ## etcd's clients at length: random requests, events, leases, histories, its robustness suite, a liar, kills
	for seed in 1 2 3 4; do SEED=$$seed OPS=50000 $(ETCD) 'Differences|Rules' || exit 1; done
	EVENTS=10000000 LEASES=1000 HISTORIES=100 $(ETCD) 'Events$$|Leases$$|Histories'
	ROBUSTNESS=10 $(ETCD) Robustness
	AWAIT_ETCD_COMPACTOR=1 $(ETCD) CompactionByRevision
	$(GO) test -C gateway/clients -count=1 ./dynamomodel
	TROUBLE=liar $(ETCD) .
	TROUBLE=kills $(ETCD) .

heavy-etcd: ## large workloads against etcd, Tagma, and Tagma with a liar, timed (HEAVY: size in percent; ONLY: name after TestHeavy)
	HEAVY=$(or $(HEAVY),100) $(ETCD) '^TestHeavy$(ONLY)'

shared-directory: ## GATEWAYS processes share one client directory for DURATION, with logins, leases and watches; no link may be cut, and no call fail
	TIER=long GATEWAYS=$(or $(GATEWAYS),100) DURATION=$(or $(DURATION),10m) $(GO) test -count=1 -timeout 0 -v -run '^TestGatewaysShareAClientDirectory$$' ./gateway

large-store: ## one node loads and lists ten times its memory budget (BUDGET in MiB; without it, the default and the smallest budget, with 15 GB of disk)
	for budget in $(or $(BUDGET),1024 128); do BUDGET=$$budget $(GO) test -C gateway/clients -tags largestore -count=1 -timeout 2h -v -run '^TestListsOfALargeStore$$' || exit 1; done

smoke: ## programs that use etcd against a demo cluster (installs them): CLIENTS
	gateway/clients/smoke/run.sh $(CLIENTS)

##@ Real processes

# Without SEED, these programs choose their own.
LIVE_SEED = $(if $(GIVEN_SEED),--seed $(SEED))

CAMPAIGN ?= kills --single $(or $(SINGLE),40) --all $(or $(ALL),10) --limit $(or $(LIMIT),1h)
live: build ## a CAMPAIGN on real processes, with flags in ARGS (default: kills; CAMPAIGN=help lists all)
	$(LIVE) $(CAMPAIGN) $(ARGS)

live-short: host-tools ## one short run of each command of tagma-live (needs root and strace; ONLY: pattern, such as bank-run)
	$(GO) test -count=1 -timeout 2h -v -tags hosts -run 'ShortRuns/$(ONLY)' ./cmd/tagma-live

scale-out: ## real processes grow to 12 nodes, drain and evict under load; moves under etcd's clients
	TIER=long $(GO) test -count=1 -timeout 30m -v -tags scaleout -run 'ScaleOut$(ONLY)' ./internal/test/compat
	CALL_SECONDS=5 ROUND_TRIPS=10 $(ETCD) MoveUnderEtcdClients

recovery-matrix: ## five and eight real nodes lose each kind of pair under load, and recover through interruptions (ONLY: subtests)
	$(GO) test -count=1 -timeout 15m -v -tags scaleout -run '(EveryKindOfPair|QuorumDuringASplit)/$(ONLY)' ./cmd/tagma/recoverytest

RECORDS ?= bin/records.jsonl
bin/records.jsonl:
	mkdir -p bin && scripts/records.sh >$@

load-formats: $(RECORDS) ## 50,000 real records in four formats into a demo with a liar; prints the client's memory (Linux)
	mkdir -p bin && head -n 50000 $(RECORDS) >bin/50000.jsonl && test $$(wc -l <bin/50000.jsonl) -eq 50000
	TIER=long LOAD_RECORDS=$(abspath bin/50000.jsonl) $(GO) test -count=1 -v -run TestLoadFormatsWithALiar ./internal/cli

table-lifecycle: build $(RECORDS) ## 50,000 real records through a table with a liar, a backup, a restore and a deletion; prints disk use
	head -n 50000 $(RECORDS) >bin/50000.jsonl && test $$(wc -l <bin/50000.jsonl) -eq 50000
	scripts/table-lifecycle.sh bin/tagma bin/50000.jsonl

large-delete: build ## one call deletes KEYS small keys on NODES nodes, and their space returns while other puts stay fast (needs etcdctl and curl)
	scripts/large-delete.sh bin/tagma $(or $(KEYS),5000000) $(or $(NODES),4)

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
	$(GO) test -count=1 -v -tags scaleout -run TestBackupsHoldWhole ./node/internal/restore

backup-long: ## a backup of 15 minutes beside transfers, through an outage of its S3 server, and its restore (needs 15 GB of disk)
	$(GO) test -count=1 -timeout 1h -v -tags scaleout -run TestLongBackup ./node/internal/restore

SEAWEEDFS_TEST = weed=$$(scripts/seaweedfs.sh) && $(GO) test -count=1 -v -timeout 1h -tags seaweedfs ./cmd/tagma/recoverytest -weed "$$weed"
backup-offsite: bin/fields.jsonl ## encrypted backups of 200,000 real records in SeaweedFS, with kills, failing requests, damage and a corrupt disk (needs micromamba or weed)
	$(SEAWEEDFS_TEST) -run 'TestRealRecordsThroughSeaweedFS|TestCorruptDiskOfSeaweedFS' -records $(abspath bin/fields.jsonl)

backup-traffic: ## bytes that an incremental backup fetches after 1% of 1 GB has changed (needs 8 GB of disk and of memory; ARGS: -megabytes 1000)
	TIER=long $(GO) test -count=1 -timeout 1h -v -run TestIncrementalBackupTraffic ./node/internal/backup -megabytes 1000 $(ARGS)

backup-jobs: ## memory and temporary space of backup, verify and restore with 1, 4 and 8 jobs (needs 15 GB of disk; ARGS: -job-megabytes 200)
	TIER=long $(GO) test -count=1 -timeout 1h -v -run 'TestJobsStayWithinTheirLimits|TestRestoreOfATableStaysWithinItsMemory' ./cmd/tagma/recoverytest $(ARGS)

bench-backup: ## time and memory of encrypted backups to SeaweedFS and plain local ones (needs the same, and 12 GB of disk; ARGS: -small 200 -large 2000 -rounds 3)
	$(SEAWEEDFS_TEST) -run TestOffsiteCosts $(ARGS)

show-table: ## a million records through a table on eight nodes, with moves and a liar (TABLE_RECORDS)
	TABLE_RECORDS=$(or $(TABLE_RECORDS),1000000) $(GO) test -count=1 -v -run TestTableSurvives ./internal/cli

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

liars: build ## 16 nodes under load remove four liars by themselves, and keep to the limit when a bad build is rolled out (ARGS)
	$(LIVE) liars $(ARGS)

mix: build ## an hour of random applications, operator commands and faults together (SEED, ARGS)
	$(LIVE) mix --for 1h $(LIVE_SEED) $(ARGS)

mix-dynamodb: build ## AWS's Go SDK through three gateways, beside kills, a liar, splits and moves; checks items, transfers, scans and indexes (ARGS)
	$(GO) run -C gateway/clients ./dynamomix $(ARGS)

mix-streams: build ## the same for a stream: consumers lag across two levels of splits, restart, and are told of a restore (ARGS)
	$(GO) run -C gateway/clients ./dynamomix -streams $(ARGS)

queue-programs: ## bin/queue and bin/queue-v1, the two releases of examples/queue
	CGO_ENABLED=0 $(GO) build -trimpath -o bin/ ./examples/queue/cmd/...

mix-queue: queue-programs ## an hour of mix with a custom machine, and the upgrade of its logic (SEED, ARGS)
	$(LIVE) mix --queue bin --time 2m --for 1h $(LIVE_SEED) $(ARGS)

queue-upgrade: queue-programs ## the example queue goes from version 1 to 2 on eight nodes, under load, with kills and a liar (ARGS)
	$(LIVE) queue-upgrade $(ARGS)

three-zones: build ## on 6 and 12 nodes, each of three zones is killed, cut off silently and wiped under load; prints the pauses of writes (ARGS)
	$(LIVE) zones $(ARGS)

bank: build ## transfers on twelve nodes with splits, moves, slow links, kills, a liar and a hostile client; checks totals and histories (ARGS)
	$(LIVE) bank run $(ARGS)

bank-restore: build bin/fields.jsonl ## 200,000 real records restored over themselves beside transfers, with a liar, kills of the command and full disks (ARGS)
	$(LIVE) bank restore $(ARGS)

bank-fairness: build ## transactions beside readers, scans, snapshots, a hot key, abandoned locks and lost groups (ARGS)
	$(LIVE) bank fairness $(ARGS)

show-steady: build ## ten minutes of saturating load without a view change
	$(LIVE) show steady --time 10m

##@ Hosts with limited links (need root)

host-tools: ## install iproute2 and nftables
	scripts/install-host-tools.sh

check-hosts: host-tools ## the rate limits, loss, cuts and CPU limits of those hosts work on this machine
	$(GO) test -tags hosts -count=1 -v ./internal/lab/netns

hosts-overload: build host-tools ## link rates, value sizes and up to ten times the load that fits (ARGS)
	$(LIVE) hosts overload $(ARGS)

hosts-copies: build host-tools ## a move, a backup, a state transfer and a drain on slow links and busy CPUs (ARGS)
	$(LIVE) hosts copies $(ARGS)

hosts-soak: build host-tools ## twelve hosts with changing bandwidth, loss, cuts, kills, moves and a liar (DURATION, SEED, ARGS)
	$(LIVE) hosts soak --time $(or $(DURATION),30m) $(LIVE_SEED) $(ARGS)

bench-links: host-tools ## etcd and Tagma on the same limited links, from one and four client hosts (ARGS)
	$(GO) run -C bench . -workloads links $(ARGS)

##@ Many clients (need root, except exhaustion)

FLEET := $(GO) run -C bench . -workloads fleet -check -systems tagma -tagma $(abspath $(or $(TAGMA),bin/tagma))
FLEET_NEEDS := $(if $(TAGMA),,build) host-tools

fleet: $(FLEET_NEEDS) ## 1,000 hosts join, with and without shared keys and addresses, and lose nothing while nodes fail (TAGMA, ARGS)
	$(FLEET) -agents 1000 -phases primary,replace,liar,restart $(ARGS)

fleet-overload: $(FLEET_NEEDS) ## three times the hosts that the nodes' memory allows, and then their CPU time: those that are in stay, and the others know why they wait (TAGMA, ARGS)
	$(FLEET) -agents 300 -newcomers 1200 -memory 128MiB -phases overload -variants shared-key,shared-both $(ARGS)
	$(FLEET) -agents 100 -newcomers 900 -cpus 0.2 -phases overload -variants own,shared-both $(ARGS)

exhaustion: $(if $(TAGMA),,build) ## floods of strangers, connections and sessions cut no link, shut out no other address, and stay within the memory budget (TAGMA, ARGS)
	$(LIVE) attacks --tagma $(or $(TAGMA),bin/tagma) --pairs 1 --only strangers,connections,sessions $(ARGS)

##@ Deployment and the console

DEPLOYCHECK := $(GO) test -tags deploy -count=1 -timeout 30m -v ./internal/test/deploycheck -run
check-monitoring: ## dashboard and alerts against a live cluster (needs prometheus, promtool, helm)
	TIER=long $(DEPLOYCHECK) Monitoring

check-chart: ## Helm chart and Compose file (needs helm, kubectl, kube-apiserver, kube-controller-manager, etcd, openssl, docker-compose)
	$(DEPLOYCHECK) 'Chart|Compose'

check-kubernetes: ## the manual's installation, upgrade, backup and restore on a real kubelet (needs root and micromamba; installs the rest)
	TIER=long $(GO) test -tags deploy -count=1 -timeout 1h -v ./internal/test/platform/kubernetes

check-release: ## make package, make release and go install in a clone of the last commit (needs dpkg, lintian, systemd-sysusers, perl; installs the rest)
	$(DEPLOYCHECK) ^TestRelease

check-systemd: ## the manual's installation, upgrade, backups and recoveries on systemd hosts (needs root; installs the rest)
	$(GO) test -tags deploy -count=1 -timeout 1h -v ./internal/test/platform/systemd

check-sandbox: ## the sandbox of the tests on systemd and Kubernetes isolates them from this machine (needs root)
	$(GO) test -tags deploy -count=1 -v ./internal/test/platform

console-screenshots: ## every view of the console, into bin/screenshots (needs chromium)
	mkdir -p bin/screenshots
	SCREENSHOTS="$(CURDIR)/bin/screenshots" $(BROWSERTEST) -tags screenshots -run Screenshots

##@ Benchmarks

bench-table: build ## table puts against keyspace puts, with 256 callers on four nodes
	$(LIVE) show table --time $(or $(DURATION),30s)

bench-transactions: build ## transfers over two groups against those within a route, and beside a hostile client (ARGS; BEFORE: a binary to compare puts with)
	$(LIVE) bank bench $(if $(BEFORE),--before $(BEFORE)) $(ARGS)

bench-distance: host-tools ## latency, throughput and traffic of etcd and Tagma in three zones and between continents (needs root; ARGS)
	$(GO) run -C bench . -workloads distance $(ARGS)

bench-zones: build ## five minutes across four zones without a view change (DURATION)
	$(LIVE) show zones --time $(or $(DURATION),5m)

bench-replicas: build ## six replicas against four, and with one of three zones down (DURATION of each of the 12 measurements)
	$(LIVE) show replicas --time $(or $(DURATION),10s)

proof-size: ## size and cost of a verified read of one key among a million
	$(GO) test -run '^$$' -bench KeyAmongAMillion -benchtime 1000x ./internal/state/proof
