// Package rowstore defines what the state engine needs from a disk: rows that are
// written in atomic batches, and append-only segments for the nodes of Merkle trees.
//
// storage.PebbleRows provides a Backend whose segments are files. Emulate builds one on
// any other store by keeping the nodes in rows.
//
// The one rule: if a crash preserves a batch, it also preserves all earlier batches, and
// if that batch called SetApplied, every node appended before it that no such batch dropped.
package rowstore
