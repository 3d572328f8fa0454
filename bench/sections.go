package main

// pageSection is one table of docs/performance.md, with the arguments of the run that measures it.
type pageSection struct {
	name    string
	subject string  // says in the README where a row is from
	minutes float64 // of a run on two cores; the estimate until a run is recorded
	args    string
	columns []pageColumn
	rows    []pageRow
}

// pageColumn shows one system, which has the given name in the workload's report.
type pageColumn struct{ title, system string }

// pageRow picks a figure from a report. The pattern row matches the labels of the report's row,
// joined by slashes, and has $SYSTEM in place of the column's system.
// The title must make sense alone, because any row can become the README's worst result.
type pageRow struct{ title, row, column, unit string }

const allSections = "all"

func sectionNames() words {
	names := words{allSections}
	for _, s := range pageSections {
		names = append(names, s.name)
	}
	return names
}

var (
	etcdColumn     = pageColumn{"etcd", "etcd"} // etcd itself, and not its API in a gateway
	etcdAndTagma   = []pageColumn{etcdColumn, {"Tagma", "Tagma"}}
	etcdAndClients = []pageColumn{etcdColumn, {"Tagma, Go client", "Tagma"}, {"Tagma, gateway", "Tagma" + viaGateway}}
)

var pageSections = []pageSection{
	{"single-keys", "single keys", 1, "-workloads hot -turns 1 -only ^(put/1|get/1|get/256)/(etcd|Tagma)", etcdAndClients, []pageRow{
		{"Median latency of a put, with one caller", "put/1/$SYSTEM", "p50 ms", " ms"},
		{"Median latency of a get, with one caller", "get/1/$SYSTEM", "p50 ms", " ms"},
		{"Gets, with 256 callers", "get/256/$SYSTEM", "Ops/s", "/s"},
		{"Server CPU time for a get, with 256 callers", "get/256/$SYSTEM", "Server CPU µs/op", " µs"},
	}},
	{"sustained", "256 callers", 4, "-workloads sustained -turns 1 -only ^put/256/", etcdAndClients, []pageRow{
		{"Puts", "put/256/$SYSTEM", "Ops/s", "/s"},
		{"Median latency of a put", "put/256/$SYSTEM", "p50 ms", " ms"},
		{"99th percentile of a put", "put/256/$SYSTEM", "p99 ms", " ms"},
		{"Server CPU time for a put", "put/256/$SYSTEM", "Server CPU µs/op", " µs"},
		{"Peak memory of all servers", "put/256/$SYSTEM", "Peak MiB", " MiB"},
	}},
	{"large-store", "a large store", 12, "-workloads volume -systems etcd,tagma -keys 10000000 -step 100000000 -phases fill,insert=90s,restart,cold -turn 15s", etcdAndTagma, []pageRow{
		{"Random inserts", `$SYSTEM/insert/\d+`, "Keys/s", "/s"},
		{"99th percentile of a transaction", `$SYSTEM/insert/\d+`, "p99 ms", " ms"},
		{"Another client's median put during the inserts", `$SYSTEM/insert/\d+`, "Light put p50 ms", " ms"},
		{"Bytes written for an insert", `$SYSTEM/insert/\d+`, "Written B/key", ""},
		{"Peak resident memory", `$SYSTEM/insert/\d+`, "Peak memory MiB", " MiB"},
		{"Disk use before the inserts", `$SYSTEM/fill/\d+`, "Disk MiB", " MiB"},
		{"Disk use after the inserts", `$SYSTEM/insert/\d+`, "Disk MiB", " MiB"},
		{"Restart after `kill -9`", "$SYSTEM: restart after kill -9.*", "Result", " s"},
		{"Gets with a cold cache, 64 callers", `$SYSTEM/cold/\d+`, "Keys/s", "/s"},
	}},
	{"copies", "a million keys", 3, "-workloads volume -systems etcd,tagma -nodes 4 -keys 1000000 -phases fill,rebuild,backup,change,backup,restore", etcdAndTagma, []pageRow{
		{"Replacing a member", `$SYSTEM/rebuild/\d+`, "Seconds", " s"},
		{"A full backup", `$SYSTEM/backup/\d+`, "Seconds", " s"},
		{"The next backup, after 1% has changed", `$SYSTEM/backup/\d+#2`, "Seconds", " s"},
		{"Restoring a backup as a new cluster", `$SYSTEM/restore/\d+`, "Seconds", " s"},
	}},
	{"control-plane", "a control plane", 2, "-workloads control-plane -only ^plane/(etcd|Tagma)$", etcdAndTagma, []pageRow{
		{"Median latency at 100 updates a second", "100 a second/$SYSTEM", "Write p50 ms", " ms"},
		{"Peak memory of all servers at 100 updates a second", "100 a second/$SYSTEM", "Peak MiB", " MiB"},
		{"Updates at the highest rate", "highest rate/$SYSTEM", "Writes/s", "/s"},
		{"99th percentile until a watcher sees an update", "highest rate/$SYSTEM", "Event p99 ms", " ms"},
		{"A list of all objects", "whole/$SYSTEM", "Median ms", " ms"},
		{"A list in pages of 500", "pages of 500/$SYSTEM", "Median ms", " ms"},
	}},
	{"etcd-tool", "etcd's benchmark tool", 1, "-workloads etcd-benchmark -only ^(put-8k|txn-mixed|stm|lease-keepalive|watch)/", etcdAndTagma, []pageRow{
		{"Puts of 8 kB", "put-8k/puts/$SYSTEM", "Per second", "/s"},
		{"Ranges beside as many writes", "txn-mixed/reads/$SYSTEM", "Per second", "/s"},
		{"Read-modify-write transactions", "stm/transactions/$SYSTEM", "Per second", "/s"},
		{"Lease renewals", "lease-keepalive/renewals/$SYSTEM", "Per second", "/s"},
		{"New watchers", "watch/creations/$SYSTEM", "Per second", "/s"},
		{"Watch events", "watch/events/$SYSTEM", "Per second", "/s"},
	}},
	{"fleet", "a fleet of hosts", 2, "-workloads fleet -check -systems etcd,tagma -agents 1000 -variants shared-both -phases join,idle,change,primary,requests", etcdAndTagma, []pageRow{
		{"Time until 1,000 hosts have joined", "1000/shared-both/$SYSTEM/join/.*", "Last join s", " s"},
		{"The servers' cores while the hosts are idle", "1000/shared-both/$SYSTEM/idle/.*", "Server cores", ""},
		{"The servers' memory while the hosts are idle", "1000/shared-both/$SYSTEM/idle/.*", "Memory MiB", " MiB"},
		{"Time until a change has reached all hosts", "1000/shared-both/$SYSTEM/change/.*", "Slowest change s", " s"},
		{"Puts from 256 hosts", "put/256/shared-both/$SYSTEM/.*", "Ops/s", "/s"},
		{"Gets from 256 hosts", "get/256/shared-both/$SYSTEM/.*", "Ops/s", "/s"},
	}},
	{"dynamodb", "DynamoDB's API", 2, "-workloads dynamodb -turns 1 -only /64/", []pageColumn{{"etcd's API", "etcd"}, {"Minimal client", "minimal"}, {"AWS's Go SDK", "SDK"}}, []pageRow{
		{"GetItem, or a get", "get/64/$SYSTEM/.*", "Ops/s", "/s"},
		{"PutItem, or a put", "put/64/$SYSTEM/.*", "Ops/s", "/s"},
		{"PutItem that changes a global index", "put-index/64/$SYSTEM/.*", "Ops/s", "/s"},
		{"BatchGetItem of 25 items", "batch-get/64/$SYSTEM/.*", "Ops/s", "/s"},
		{"BatchWriteItem of 25 items", "batch-write/64/$SYSTEM/.*", "Ops/s", "/s"},
		{"TransactWriteItems of two items", "transaction/64/$SYSTEM/.*", "Ops/s", "/s"},
		{"A page of 100 items of a Scan", "scan/64/$SYSTEM/.*", "Ops/s", "/s"},
		{"UpdateItem of one counter", "counter/64/$SYSTEM/.*", "Ops/s", "/s"},
		{"Query of 100 items", "query/64/$SYSTEM/.*", "Ops/s", "/s"},
		{"The same from a global index", "query-index/64/$SYSTEM/.*", "Ops/s", "/s"},
	}},
	{"transactions", "SmallBank", 1, "-workloads smallbank -turns 1 -only ^(uniform|skewed)/", []pageColumn{etcdColumn, {"Tagma, 4 nodes", "Tagma, 4 nodes"}, {"Tagma, 8 nodes", "Tagma, 8 nodes"}}, []pageRow{
		{"Transactions on any of 10,000 customers", "uniform/$SYSTEM", "Transactions/s", "/s"},
		{"Transactions with 90% on the same 100 customers", "skewed/$SYSTEM", "Transactions/s", "/s"},
	}},
	{"more-nodes", "more nodes", 5, "-workloads scale -turns 1 -nodes 4,8,32", []pageColumn{{"4 nodes", "4"}, {"8 nodes", "8"}, {"32 nodes", "32"}}, []pageRow{
		{"Capacity, relative to four nodes", `$SYSTEM/\d+/Tagma`, "× first size", "×"},
	}},
	{"slow-links", "slow links", 1, "-workloads links -turns 1", etcdAndClients, []pageRow{
		{"Puts from one client host", "1/$SYSTEM", "Puts/s", "/s"},
		{"Puts from four client hosts", "4/$SYSTEM", "Puts/s", "/s"},
	}},
	{"distance", "distant sites", 2, "-workloads distance -only ^zones/(get|get-64k|serializable|GetItem|put|PutItem)(-busy)?/|^continents/", etcdAndTagma, []pageRow{
		{"A local read in the farthest zone", "zones/serializable/$SYSTEM", "west p50 ms", " ms"},
		{"A local read in the farthest zone, beside 200 puts a second", "zones/serializable-busy/$SYSTEM", "west p50 ms", " ms"},
		{"A local read in the middle zone, beside 200 puts a second", "zones/serializable-busy/$SYSTEM", "central p50 ms", " ms"},
		{"A linearizable get in the leader's zone", "zones/get/$SYSTEM", "east p50 ms", " ms"},
		{"A linearizable get in the farthest zone", "zones/get/$SYSTEM", "west p50 ms", " ms"},
		{"A put in the leader's zone", "zones/put/$SYSTEM", "east p50 ms", " ms"},
		{"A put in the farthest zone", "zones/put/$SYSTEM", "west p50 ms", " ms"},
		{"GetItem in the farthest zone", "zones/GetItem/$SYSTEM", "west p50 ms", " ms"},
		{"GetItem in the middle zone, beside 200 writes a second", "zones/GetItem-busy/$SYSTEM", "central p50 ms", " ms"},
		{"PutItem in the farthest zone", "zones/PutItem/$SYSTEM", "west p50 ms", " ms"},
		{"A linearizable get on the farthest continent", "continents/get/$SYSTEM", "tokyo p50 ms", " ms"},
		{"A put at the leader's site, with replicas on three continents", "continents/put/$SYSTEM", "virginia p50 ms", " ms"},
		{"A put on the farthest continent", "continents/put/$SYSTEM", "tokyo p50 ms", " ms"},
		{"Puts from 1,024 callers at the leader's site, with replicas on three continents", "continents/bulk/$SYSTEM", "Ops/s", "/s"},
	}},
}
