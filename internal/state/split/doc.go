// Package split copies the rows of a shard to the keyspaces that replace it, in bounded steps
// between which the shard goes on changing. It is pure; package exec runs it inside each slot.
//
// A cursor passes the shard's rows in key order. Writes behind it are repeated on the copies, and
// writes ahead of it are found when it gets there. At the end, each new keyspace therefore has
// exactly the rows that the [machine.Shard] assigns to it [I19].
//
// Sources: docs/internals/protocol/splits.md.
package split
