// Package series stores backups that share unchanged data, as objects of a [Store] that never change:
//
//	DIR/parts/SHA256                        a genesis, or a layer of one group's entries
//	DIR/000012-20260301T020000Z/index       one backup: its proof, and the parts that it needs
//	DIR/.checks/ledger                      which parts have been read, and which were corrupt
//
// Only the ledger is ever replaced. Each backup reads back what it has written, and a [Scrub] reads a
// share of all other files, so that [ScrubPeriod] backups find any damage without an identity.
//
// A group's state is a [Chain] of layers, in which the newest entry of a key counts. Each
// layer has what changed since the backup before it, and also repeats the next fortieth of
// the unchanged entries. Once the newer layers have repeated everything, an older one leaves
// the chain. Chains therefore stay short, and a steady workload never needs a full copy.
//
// A [Cache] on the backup host has the trees of the last backup's state. From those, a [Selection]
// chooses the rows that the next layer needs, and the chain is extended without being read.
//
// An index is written after its parts are durable, and deleted before them. A [Writer] holds
// the store's lock, so a prune never sees the parts of an unfinished backup. Checksums
// here only name damaged files; package backup proves a state with its certificates.
//
// In an encrypted series every prefix ends in ".age", and every part is an age file that is named
// after its ciphertext. An index has an outline in the clear, which is enough to list and prune, and
// the rest inside an age file. Anyone can encrypt to a recipient, so encryption proves nothing.
// A backup that is not incremental is a series of one [Archive] if it is encrypted or in a bucket.
//
// The lock of a bucket can be lost at any moment. A prune confirms it between planning and deleting,
// and a backup after it has written its index. So a prune either knows that index, or had made its
// plan before the backup began. Such a plan has no part of the backup, which uses only new names
// and the parts of an index that is still listed.
package series
