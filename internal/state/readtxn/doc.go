// Package readtxn decides a transaction across keyspaces that only reads, without locks. It is
// pure: package client and the cluster simulator send its operations.
//
// A [Reader] reads every part and, once all have answered, checks that no key has changed. Both
// rounds wait for write locks. A transaction that one keyspace had applied by the first round had
// its locks in all others by then, so the second round has waited for it. The reads were therefore
// all true at a moment between the rounds [I21].
//
// Source: docs/internals/protocol/transactions.md.
package readtxn
