// Package txnparts divides a transaction, whose comparisons and operations each name a keyspace
// or a table, into one part for each of those. It also puts the parts' replies back into the
// order of the operations. `tagma txn` and the gateway's HTTP API use it; it sends nothing.
package txnparts
