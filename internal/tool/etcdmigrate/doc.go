// Package etcdmigrate moves a keyspace in and out of etcd. It reads and writes etcd's
// snapshot files, imports them with their revisions, and follows a running etcd. The tagma
// command and the gateway's Snapshot call use it. Users and roles travel in both directions, but passwords do not.
//
// The one rule: a source revision becomes the same revision here, written atomically.
// It follows that:
//
//   - a snapshot is checked in full before the first write, so that a corrupt file or a key
//     beyond Tagma's limits leaves the keyspace untouched;
//   - a revision too large for a kv.Replay is repeated by the operation that caused it: a
//     transaction of range deletes, or a lease revocation (plan.go);
//   - an imported lease is kept alive until the source has deleted its keys, because a
//     local expiry would add a revision that the source does not have (leases.go);
//   - an interrupted import leaves an earlier state of the source, which the next one
//     recognizes and continues from (resume.go).
//
// An export reads at one revision. If that is compacted meanwhile, it moves to a later one
// through a temporary copy (mirror.go), which `tagma dump` uses too.
//
// An import holds the source's keys in memory, but not their values.
//
// Sources: etcd's server/storage/schema and server/storage/mvcc (v3.7) for the file format.
package etcdmigrate
