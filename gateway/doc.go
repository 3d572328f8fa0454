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
// A serializable read may instead rest on one replica's proof.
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
// The watchers, waiting locks and observers of one login share one subscription to the ranges that they
// watch, so writes to other keys cost the gateway nothing. watchfeed.go explains how it follows them.
// Those that catch up share their reads (watchhistory.go), as do equal lists (equalreads.go).
//
// Each connection reserves its requests, watchers and unread responses from a byte budget,
// Options.MaxMemory. Above half of it the gateway refuses the calls of the connections that hold
// the most, and above all of it closes them. A request is reserved at its decoded size before it
// is decoded, and a long answer page by page. A call that finds no room for either is refused.
//
// [NewSet] serves several keyspaces from one process, each on its own address, within one such budget.
//
// Departures from etcd stand in docs/reference/etcd-compatibility.md. Sources: etcd's
// server/etcdserver/api/v3rpc and api/v3 (v3.7) for texts and order of checks.
package gateway
