// Package transparency is an append-only log of the kind that Certificate Transparency and Go's checksum database use.
//
// Such a log is a Merkle tree over its records. Anybody can check that a record is in the tree, and that a later tree
// extends an earlier one. That exposes a log that rewrites its history, but only afterwards. Replicated with Tagma, the
// log cannot do so while at most f of its operators lie, and an [Auditor] still notices if more do.
//
// The tree and its proofs are those of golang.org/x/mod/sumdb/tlog. Each keyspace is a log of its own.
// The program cmd/transparency runs the nodes, and cmd/audit loads and checks records.
package transparency
