// Package gateway speaks etcd's v3 API for a Tagma cluster, so that etcd's clients run
// unchanged: gRPC and JSON on one port.
//
// It is one of the packages for users, which ARCHITECTURE.md lists.
// Import it to serve that API from your own program.
//
// It is not trusted by the cluster, which knows it as one client, and not to be trusted by
// anybody but its own applications: it stands on their computer. `tagma gateway` runs it.
//
// The one rule: no answer passes that replicas have not vouched for. Writes are
// believed by f+1 equal replies, reads by q, and events by f+1 equal hash chains (package client).
// A serializable read may instead rest on one replica's proof, and a stale one on f+1 answers that are recent enough.
//
// What always holds:
//
//   - an error that says that nothing happened is true; where that is not known, the
//     error is the one on which etcd's clients do not repeat a write;
//   - a watcher gets every event once and in order, all of a revision together, and no
//     progress notification before the events that it speaks of;
//   - a watcher that is up to date does not depend on history, and slow ones read it instead of filling queues;
//   - a stream ends when its caller's right does, and carries nothing that was written later. As in
//     etcd, a watch of a keyspace outlives the mere expiry of its token.
//
// [NewSet] serves several keyspaces from one process, each on its own address, within one memory budget.
//
// # Watches
//
// The watchers, waiting locks and observers of one login share one subscription to the ranges that they
// watch, or one for each shard of a table, so writes to other keys cost the gateway nothing. A value reaches
// the gateway once for each login, or twice while one of its watchers asks for previous values.
// watchfeed.go explains how the subscription follows the watchers, and eventlog.go what is kept for slow ones.
// Those that catch up share their reads (watchhistory.go), as do equal lists (equalreads.go), which
// the audit log therefore shows once. Serializable ranges and RangeStream share no reads.
//
// A gateway cannot subscribe while it works through a coordinator, while the nodes run a release without
// subscriptions, or while it catches up. It then polls, which means that it reads after every write to the keyspace.
//
// # Memory
//
// Each connection reserves its requests, watchers and unread responses from a byte budget,
// Options.MaxMemory. A request is reserved at its decoded size before it is decoded, which is about four
// times the size of a value, or 10 to 18 times that of JSON text. A long answer is reserved page by page.
// A call that finds no room for either is refused.
//
// A connection's share is an equal part of half the budget. As the reservations grow, the gateway
// acts against the largest users first (connection.go):
//
//   - Above seven sixteenths of the budget, it refuses new watch and keep-alive streams on connections
//     that exceed their share.
//   - Above half, it refuses all calls of those connections, including requests that are still arriving.
//   - Above three quarters, it refuses all new calls, except one at a time out of a burst that still
//     lies in gRPC's buffers.
//   - Above the whole budget, or above half for 3 s longer than the timeout of calls and at least 10 s,
//     it closes connections, starting with the largest. It also does so while its live heap exceeds
//     both twice the budget and 16 times the Go memory limit, in case some memory has no reservation.
//
// The recent events of all logins share a quarter of the budget. So do the reads of /v1/txn, of /v1/batch and
// of table ranges, which take turns by IP address (readquota.go).
//
// # Connections and logins
//
// Without Options.MaxConnections, a gateway accepts one connection for every 256 KiB of its budget, and more
// while less than three eighths of the budget is reserved. At the limit, a new connection replaces one that
// has had no call for 15 s. If none is idle, it replaces one of the IP address that has the most, provided
// that this has at least two more than the newcomer's. Otherwise an HTTP request gets status 503, and a gRPC
// connection is closed, so that its client backs off or tries another gateway (connections.go).
//
// Logins wait in a fairQueue, because the client hashes only two passwords at a time. tokencache.go keeps the tokens in use.
//
// Callers without credentials cannot multiply the cluster's work. Their health checks and scrapes together cause
// at most ten reads a second (shared.go), and behind a coordinator one empty write a second. Their writes and wrong
// passwords order nothing while authentication is enabled. Above five invalid tokens a second, the gateway has the
// cluster check a token only if its IP address has had no recent failure (rights.go).
//
// # Sources
//
// Departures from etcd stand in docs/reference/etcd-compatibility.md. The texts of errors and the
// order of checks follow etcd's server/etcdserver/api/v3rpc and api/v3 (v3.7).
package gateway

// The files, by subject:
//
//   - Starting and listening: gateway.go, set.go, process.go, serve.go, splitter.go.
//   - etcd's services: kv.go, lease.go, locks.go, auth.go, cluster.go, maintenance.go. They share
//     convert.go and errors.go.
//   - Ranges and compaction: longrange.go, counts.go, equalreads.go, serializable.go, compaction.go, forget.go.
//   - Watches: watch*.go, eventlog.go, coverage.go, shardfeeds.go.
//   - HTTP: http*.go, jsoncalls.go, websocket.go, proxy.go. Tagma's own API is in v1*.go, and DynamoDB's in
//     dynamodb*.go.
//   - Callers and their rights: identity.go, users.go, token*.go, rights.go, requireauth.go.
//   - Memory and limits: admission.go, budget.go, connection*.go, decoding.go, metering.go, streammeter.go,
//     readquota.go, fairqueue.go.
//   - Health: healthchecks.go, quorum.go, leader.go, outage.go, vitals.go, writehealth.go, shared.go.
//   - Metrics and logs: monitor.go, *metrics.go, limitlog.go, outagelog.go, refusallog.go, slowlog.go.
