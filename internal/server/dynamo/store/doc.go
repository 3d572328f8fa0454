// Package store keeps DynamoDB's tables in Tagma's, through one client key. Package schema has the layout.
// Any number of gateways may serve the same tables, and they coordinate only through those rows.
//
// # Writes
//
// Every write takes one path (commit.go). It reads its items, evaluates the request, and commits the items with their
// index entries in a transaction that compares the revisions that it has read. If one has changed, it starts again.
// Even an unconditional put compares, because a write with an unknown outcome may still execute later, and must not
// overwrite a newer one then, or undo a delete (missing.go).
// Requests for one item wait in a queue, and those that have gathered commit together, unless the table has a stream (queue.go).
// A write that keeps losing to other gateways takes a turn (client.Turn), so that a distant gateway does not starve.
//
// The first attempt reads from the nearest replicas, which may lag, and counts only if it commits (optimistic.go).
// That of an import reads nothing, and has many items (load.go).
//
// # Fences
//
// A gateway caches schemas. One that has not heard of a new index would write items without their entries, and it may have been
// paused for any time, so no timeout can exclude it. To compare the schema's row in every write would, but would make every write
// a transaction across shards. So each shard gets a copy of the schema's version, the fence:
//
//  1. A write compares a fence in its item's shard with the version of its schema. One fence for each table suffices.
//  2. If they differ, the writer reads the schema again, and stores that version in a transaction that compares the schema's row.
//     A fence is thus only ever set to the present version.
//  3. A change of indexes or TTL, or a new stream, marks the schema as settling. A task then deletes all fences, and removes the mark.
//     Every write from then on knows of the change.
//     The task also deletes the entries that a new index has by then, because some may be outdated.
//  4. The task goes on to store the entries of the items that exist. It skips an item that has changed since it was read, because that
//     item's writer has stored the entry.
//
// For example, gateway A has version 1 and is paused, while B adds an index as version 2 and deletes the fences. A's write then finds
// no fence, or one with version 2, and fails. A reads version 2, and writes again with the entry.
//
// # Memory
//
// Requests and tasks reserve from their context's memory.Meter before they read, decode or encode (reserve.go).
//
// # Background tasks
//
// [Maintain] builds and deletes indexes, rebuilds them after a loss of writes (rebuild.go),
// switches streams (streams.go), finishes deletions of tables (deleted.go), deletes expired items and tokens,
// and counts items (count.go). Each task of a table
// has a lock, which only saves work: any number of gateways may run it at once. A task saves its position after each page, and another gateway
// goes on from there. A restore may undo a page's writes, so the task that builds an index checks for one before it saves (indexes.go).
//
// Sweeps need a key with write, and the other tasks one with admin (admin.go).
//
// A task goes through its table shard by shard (package shardwalk), so a page costs the same however many shards there are.
// One round of visits serves all keys of a gateway (rounds.go).
package store
