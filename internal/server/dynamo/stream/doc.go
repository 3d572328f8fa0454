// Package stream reads a DynamoDB table's stream from the table's history, for package dynamo. No record is stored a second time,
// and a gateway keeps nothing for a consumer. Package store switches streams on and off.
//
// # Shards
//
// A stream's shard is the revisions that one Tagma shard has made between the stream's beginning and its end. When that shard splits,
// it closes, and its children go on at the next revision. An item has one route, so its records are in order along one lineage.
//
// A shard that has split keeps no data. But each of its leaves has the history of its own keys, with the revisions and
// positions that they had, and knows at which revision each ancestor closed. So one read of a leaf describes all its
// ancestors (shards.go), and the records of a closed shard are those of its leaves, merged (merge.go).
//
// For example, shard 0 splits at revision 90, and its half 0/1 at 120. Then 0 has the revisions up to 90 of the leaves 0/0, 0/10
// and 0/11, and 0/1 has the revisions 91 to 120 of the last two.
//
// A shard's ID has the time of its creation, and no list has it while a lower one can still appear (list.go).
//
// # Restores
//
// A restore or a lossy recovery takes back changes that a consumer may have seen, and gives a shard a new generation. Sequence
// numbers and iterators name their shard's generation, and the stream has stored that of each shard at its beginning. With an old one,
// the stream does not exist, whatever the kind of iterator. It must not look trimmed, because consumers then go on silently.
// Package store then begins it again, with a new label.
//
// # Iterators
//
// An iterator is not signed, because it grants nothing. Each read uses the caller's own client key, so the replicas check its rights
// and charge its share. The view, the beginning and the end come from the stored stream. One call reads a bounded page from each leaf of
// one shard, and reserves the memory for that.
//
// Source: Amazon DynamoDB Streams API Reference, version 2012-08-10.
package stream
