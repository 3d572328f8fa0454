// Package series stores backups that share unchanged data, as objects of a [Store] that never change:
//
//	DIR/parts/SHA256                        a genesis, or a layer of one group's entries
//	DIR/000012-20260301T020000Z/index       one backup: its proof, and the parts that it needs
//
// A group's state is a [Chain] of layers, in which the newest entry of a key counts. Each
// layer has what changed since the backup before it, and also repeats the next fortieth of
// the unchanged entries. Once the newer layers have repeated everything, an older one leaves
// the chain. Chains therefore stay short, and a steady workload never needs a full copy.
//
// An index is written after its parts are durable, and deleted before them. A [Writer] holds
// the store's lock, so a prune never sees the parts of an unfinished backup. Checksums
// here only name damaged files; package backup proves a state with its certificates.
package series
