// Package series stores backups that share unchanged data, as objects of a [Store] that never change:
//
//	DIR/parts/SHA256                        a genesis, or a layer of one group's entries
//	DIR/000012-20260301T020000Z/index       one backup: its proof, and the parts that it needs
//	DIR/.checks/ledger                      which parts have been read, and which were corrupt
//	DIR/.checks/clusters                    the clusters that have had the series, in order (cluster.go)
//
// Only the files in .checks are ever replaced. Each backup reads back what it has written, and a [Scrub] reads a
// share of all other files, so that [ScrubPeriod] backups find any damage without an identity.
//
// If the ledger cannot be replaced, backups still succeed, but the scrub does not advance, so the operator must schedule
// `tagma backup ls --check`. In a directory, the operating system's cache may hide a fault of the disk for a while.
//
// A file that the store withholds, such as an archived one, causes a warning, and the backup does without it. A file whose
// reading keeps failing counts as damage, but may be intact, so a prune deletes its backups only by name, or once it is gone.
//
// A group's state is a [Chain] of layers, in which the newest entry of a key counts. Each
// layer has what changed since the backup before it, and also repeats the next fortieth of
// the unchanged entries. Once the newer layers have repeated everything, an older one leaves
// the chain. Chains therefore stay short, and a steady workload never needs a full copy.
//
// A [Cache] on the backup host has the trees of the last backup's state. From those, a [Selection]
// chooses the rows that the next layer needs, and the chain is extended without being read. The cache keeps outdated
// entries, which include deleted keys, until it has grown by half. Without a cache, a backup reads all of the previous one
// if that is unencrypted and in a directory, and is otherwise a full copy. A full disk under the cache only causes a warning.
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
