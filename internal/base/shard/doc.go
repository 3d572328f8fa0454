// Package shard says which shard of a table holds a key. The store, which refuses foreign
// keys and splits shards, and the client, which routes to them, share it.
//
// A key's route hashes to a Point: one of the table's roots, and 64 further bits. A root
// that splits hands its keys to two children by the first of those bits, they to theirs by
// the second, and so on. A Place names one shard of that tree, and its Header records the
// Place in the shard's keyspace. After a split, the Header points to the children.
//
// In an Ordered table, a route may carry its own hash, so that the order of keys is that of the shards (ordered.go).
//
// The package is pure. Its hashes and encodings are stored formats; see
// docs/adr/0020-tables-and-zones.md.
package shard
