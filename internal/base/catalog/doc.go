// Package catalog names the keyspaces of a table and reads its descriptor. The client, which
// opens tables, and the restore, which finds them in a backup, share it.
//
// Table T of keyspace K uses these keyspaces, so a key confined to "K/tables/T/*" can use
// that table and no other:
//
//	K/tables          the index: one key for each table, used only for listing
//	K/tables/T/       the table's home, which holds its descriptor
//	K/tables/T/ID-N   a shard with which it started
//	K/tables/T/ID.X   a shard from a split
//
// These names and the descriptor are stored formats. Package shard names the shards.
package catalog
