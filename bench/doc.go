// Command bench compares Tagma with etcd and hashicorp/raft on one Linux machine, which should be idle.
//
// It builds and starts real servers with their default settings, loads them in turns so that the machine's noise
// affects all alike, and writes Markdown tables and SVG plots to bin/bench. Values are random and do not compress.
//
//	go run -C bench . -workloads hot -baseline /usr/local/bin/tagma
//	go run -C bench . -workloads volume -keys 4000000
//	go run -C bench . -workloads fleet -agents 250 -variants shared-both
//
// A -baseline is driven by this checkout's Go client. -profile slows only Tagma, so take ratios from a run without it.
// Beside each rate, the tables give the CPU time of the busiest server for one operation, where a gateway counts as a
// server. On one machine the sum of all servers and clients limits the rate, but on separate hosts the busiest server does.
//
// Part of a node's work runs under its loop lock, which limits how many cores it can use. This shows that part:
//
//	go tool pprof -top -cum -show_from 'Node..take$' bin/bench/scale-4-Tagma-?.pprof
//
// # The performance page
//
// sections.go lists the tables of docs/performance.md, each with the arguments that measure it, and headlines.go the README's rows.
// -record runs sections, and appends their figures to bin/bench/runs.jsonl with the commit and the machine. That commit is the
// last one that changed more than Markdown pages. -publish writes the tables from all runs of one commit and machine, and needs
// three complete runs of every section. Slow runs count, and the page says how many failed. A run fails if it hangs.
// Give a trial on a busy machine another -out, or it counts too. "make clean" deletes the runs.
//
// With both flags, only the runs that are still missing take place, so the same command continues after an interruption or a failure:
//
//	go run -C bench . -record all -publish
//
// # Small workloads
//
//   - hot puts, gets and does both on 10,000 keys. Nothing is compacted, so the history grows from row to row.
//     etcd and the gateway have 16 etcd clients. hashicorp/raft runs with raft-wal and a map in memory, and has no history, TLS or signatures.
//   - sustained gives each turn a new cluster, which runs alone and warms up for 10 s. Callers wait for their replies,
//     so a stall counts once for each caller in the percentiles. Memory is the peak of four samples a second.
//   - overwrite writes 10,000 keys in one node again and again, with compaction. Pebble's compactions make neighbouring
//     samples differ by up to a factor of two, and disk use can be higher between samples.
//   - scale puts into one table, after every key has been written once. Other work on the machine lowers its figure,
//     because it stretches the run over more checkpoints.
//   - restart kills each node under 256 callers, and measures when it is ready and has executed what the others had by then.
//   - links sends large puts between hosts with limited links. It needs root.
//   - etcd-benchmark runs the loads of etcd's own tool that etcdtool.go lists. The tool's put loads repeat one random value,
//     so their data can compress. In watch-latency, compare only the latencies: an event's counts from the reply to its put.
//   - smallbank runs through Table.Update, and its callers share one client, in which conflicting calls take turns.
//     Each of 10,000 customers is a route with two accounts. SendPayment is 25% of the transactions, and the other five kinds
//     are 15% each. In the rows with reports, a further job sums a snapshot of all accounts, and a wrong total ends the run.
//   - dynamodb uses 10,000 items, each with a key of 35 bytes, an owner of 16 and 128 random bytes, through AWS's Go SDK
//     without retries and through a minimal client. In put-index every put has a new owner, so it deletes one index entry
//     and adds another. A query returns the 100 items of one of 20 owners. Only the minimal client sends batches of 25 items,
//     transactions of two items with a token, and scans, which read the 100 items after a random one.
//
// # Grown tables
//
// A new table has few shards, so its requests hold many operations, and cost less than those of a table that has grown.
// scale, smallbank and dynamodb therefore create 16 shards for each group, unless -shards gives their number. Their names
// decide their groups, and only scale then moves some, until all groups have as many. A table starts with at most 256
// shards, so beyond 16 nodes scale spreads its keys over several tables.
//
// dynamodb runs a cluster for each combination of -nodes and -shards, and fills only the tables that the rows of -only need.
// A row's name is load/callers/client/system/nodes/shards. "× baseline" is the nodes' CPU time for a call over that of the first -baseline,
// and "× first shards" over that with the fewest -shards, if they are listed in ascending order. This shows what growth costs:
//
//	go run -C bench . -workloads dynamodb -nodes 8,4 -shards 1,128,256 -turns 1 -baseline /usr/local/bin/tagma \
//		-only '^(put|put-index|transaction)/64/minimal/.*/8/128$|^scan/.*/8/(1|128)$|^put/256/Go/.*/4/(1|256)$'
//
// # A large store
//
// The volume workload takes each of -systems through -phases, one system after the other. -nodes 4 runs four nodes, and
// three members of etcd. Pebble runs inside the benchmark, so its CPU time and memory include the callers', and it is not killed.
// The growth workload is volume with -systems etcd,tagma -phases insert,restart,count,verify.
//
//	go run -C bench . -workloads volume -systems tagma -dir /var/tmp/volume -keys 20000000 -phases fill,overwrite=5m
//	go run -C bench . -workloads volume -systems tagma -dir /var/tmp/volume -check -phases insert=15m,restart,verify,delete=30m
//
// Phases run in the given order, and may repeat:
//
//   - fill inserts -keys in key order, which is fastest. Age such a store with random writes before you measure it.
//   - insert has eight callers insert random keys, 100 in each transaction, with a row for each -step.
//   - overwrite does the same to existing keys, with compactions, until the disk use has had no new peak for -sustain.
//   - put and get have -callers use single keys. cold is get after a restart, with the store's files dropped from the
//     page cache. idle measures the background work, and paced overwrites -writes keys a second. Each lasts for -turn.
//   - change overwrites 1% of the keys.
//   - delete deletes and compacts all keys, and waits until 90% of the space has returned. A compaction keeps the tombstones
//     of its own revision, so small keys reach that only with delete-ranges, which uses 256 range deletes.
//     A node keeps its reserve and some WAL segments, so only a store of several GB can return 90%.
//   - restart kills all servers, and waits until a put succeeds. count counts the keys, and verify checks Tagma's values.
//
// These phases copy data beside the writes of paced:
//
//   - rebuild replaces the last node with an empty one, or adds a learner to etcd. A single node gets a second replica.
//     -check requires that the time left in status is right within a factor of two at the middle.
//     killed-rebuild also kills the new node half way.
//   - spread grows four nodes to eight, and move then takes the keyspace to the group with the fewest nodes in common.
//   - split splits every shard, and needs -shards.
//   - backup extends a series, or saves etcd's snapshot. restore creates a cluster from it, or one member of etcd, without starting it.
//
// Inserts end when all nodes together use -max-disk, or when a member of etcd uses 7 GiB. A run stops if less than 1 GiB
// of disk remains. -dir keeps the stores for a later run, which needs the same -nodes, -value and -shards.
//
// Beside the inserts and overwrites, a light client puts and gets one key ten times a second. In Tagma it has its own
// client key, and keeps a lease of 5 s. A call that fails or takes 5 s counts as failed, and is repeated.
//
// The totals of bytes read and written are the kernel's. The bytes written to Pebble's tables and to tree files come from
// their sizes twice a second, so files with a shorter life count with the WAL. The peaks of the WAL and of memory are
// those of one node, and the disk use is that of all.
//
// # The control plane
//
// Each row of control-plane has a new cluster with 10,000 objects of 3,000 bytes under 50 prefixes. Sixty-four callers send
// "If mod_revision = last Then put Else get" over three connections, each to its own gateway or etcd member. Each object has
// one writer, and each connection has a watcher of all objects, with previous values. Every 10 s, a client compacts to the
// revision of 10 s before. The phases are 100 writes a second at random times for 10 s, as many as possible for 20 s,
// and lists of all objects, whole and in pages of 500. The paced phase is too short to include a merge of the store.
//
// An event's latency counts from the start of its write. A phase's CPU time counts until the last event has arrived,
// and the run fails unless every watcher gets one event for each write.
//
// The rows quiet/gateways/, quiet/subscribers/ and quiet/users/ measure the nodes' CPU time for a put of 3,000 bytes beside
// watchers that see nothing, relative to a cluster without them. A gateway's memory includes the pages of its program file.
//
// # A fleet
//
// Each host of fleet is a Go client of its own. It takes a lease of 15 s, puts one key under it, and then lists and watches
// a shared prefix. It has joined when it has done all that. After a failure it starts again, with a back-off from 0.1 s to 5 s.
// The hosts run at niceness 10, so that their CPU time does not hide the servers'. Each combination of hosts, variant and
// system has a new cluster, which goes through these phases:
//
//   - join starts all hosts at once. In idle they only renew their leases, and in change the prefix changes once.
//   - overload, only on request, starts -newcomers more hosts, which leave after 30 s. -memory or -cpus sets the servers' capacity.
//     With -check, at most a third of all hosts may be served, every other one's error must give the reason, and status must report it.
//   - primary kills the primary or leader, and restarts it after 3 s.
//   - replace kills a backup replica, and puts a new member at its address.
//   - liar restarts another backup replica with --byzantine lie.
//   - restart kills and restarts all servers.
//   - requests has 256 hosts put and then get 128 bytes, on a cluster of their own.
//
// The prefix changes every 2 s during a fault and for 5 s after it. After the last fault that goes on for 16 s, so that a lease
// which is no longer renewed expires. The slowest change is the longest time from the start of a put until the last host has
// seen it. Each host checks that its events are consecutive, and after each phase the benchmark reads every host's key and lease.
//
// A variant says whether the hosts share a key, an address, both or neither. An address for each host needs root. etcd has no
// limits by key or address, so it runs only the first variant, with and without TLS. Ratios are to etcd without TLS.
//
// -client builds the hosts with the Go client of another commit, such as that of the last release.
//
// On two slow cores, 1,000 hosts and the nodes can need more CPU time than there is. The hosts' goroutines then wait for
// seconds, and leases end although the nodes answer promptly.
//
// # Distance
//
// The distance workload needs root, and takes about two minutes, and another for each -baseline. It runs one system at a time in two
// layouts: three zones that are 20 to 70 ms apart, with groups of six, and four sites on three continents that are 70 to 230 ms apart,
// with groups of four. Each site is a network namespace with a gateway or a member of etcd, and the first has the leaders.
// A gateway runs with --stale-reads 5s if its binary has that flag. Links have no limit on their rate.
//
//		go run -C bench . -workloads distance -baseline /usr/local/bin/tagma
//		go run -C bench . -workloads distance -only continents/bulk/
//
//	  - get, get-64k, serializable, GetItem and Query have one caller in each site. The range and the query return ten items.
//	  - put and PutItem write 1 kB, one at a time in the whole cluster.
//	  - The busy rows read beside 200 writes a second from all sites, to other keys of the same keyspace or table.
//	  - contended has a caller in each site put the same item, without a condition.
//	  - bulk has 1,024 callers put 1 kB through the first site's gateway.
//
// "× round trip" is the mean of the sites' medians over the mean of their round trips to a quorum. The bytes
// across sites include the headers of packets, but not what an idle cluster sends.
//
// # Other benchmarks
//
// "make campaigns" lists those of tagma-live. Go benchmarks measure watch latency (Watches in gateway/clients), state transfer
// and checkpoints (Transfer and Checkpoints in node), pages of a table (Page in client), a custom service (Counter in service),
// reverts of a table and of one client (Revert and RevertClient in internal/tool/revert),
// and writes without consensus (HotPuts and Growth in internal/state/engine).
//
// Tagma is built without Go's profile-guided optimisation: it adds three minutes of CPU time to a cold build, and showed no
// gain for puts and gets through a gateway.
package main
