// Package sizing estimates the hardware that a load needs, for `tagma plan`.
//
// Its costs of CPU time and disk are rounded from the measurements in docs/performance.md, for processors with SHA
// instructions. Its sizes of messages are compared with a simulated cluster's, and its limits on connections are the
// node's own. Every rate includes a margin of as much again, for backups, for nodes that catch up, and for the headers
// of TLS, TCP and IP.
//
// # A node's share
//
// With S nodes in groups of n, a node stores and executes n/S of the load, provided that this is spread over many
// keyspaces or the shards of a table. The estimate is for the fullest node. Each of three zones stores a third of all
// replicas, for example, so the nodes of a small zone hold more than the mean.
//
// # Disk
//
// The cluster stores a version for each key, and one for each put of the history. Compaction lags, so the history
// counts twice, or five minutes more if it is shorter than that. A node needs:
//
//   - for each version, the value, twice the key, and 88 bytes;
//   - for its part of the hash trees and their garbage, 330 bytes, and 2 for each byte of the key above 35;
//   - as much free space as those two, which lets cleaning copy less, and takes the replicas of a failed node;
//   - 500 MiB for each of its groups, for garbage that awaits cleaning;
//   - 512 MiB for the WAL and the reserve file.
//
// A put writes its value four times, and 4.4 kB of the hash trees and tables.
//
// # Large stores
//
// Above 4 million versions on a node, a random put shares fewer and fewer tree nodes with the other puts of its
// checkpoint, and the trees and the tables get deeper. From 4 to 24 million keys, an insert was measured to write
// 4,550 bytes more, and to take 166 µs more CPU time on a processor that is half as fast. An overwrite with its
// compaction costs three to four inserts there, hence 300 µs. The estimate adds both costs for every factor of six.
// A large store is also rebuilt at half the rate. Nothing above 25 million keys or 25 GiB on a node has been measured.
//
// # Memory
//
// A node needs its budget, and 100 bytes of page cache for each version, which keep the leaves of the hash trees in
// memory. The budget is a target, and these can exceed it:
//
//   - the requests since a replica's last stable checkpoint, which are up to 128 MiB for each group that takes bulk writes;
//   - requests in flight, the keys of checkpoints that are not stable yet, and checkpoints that other replicas are fetching;
//   - the program's own pages, about 35 MiB, which the kernel can drop.
//
// # A fleet
//
// A host is a process with a client of its own. It has one connection to each node of the groups that it uses, and the
// estimate assumes that it uses all. It counts two, because old and new pods overlap in a rollout, and the connection
// of a crashed host stays until TCP notices. A node gives connections a third of its budget above 48 MiB, and counts
// 64 KiB for each, so each needs 192 KiB of budget. Such a budget has room for about four watched ranges of each host.
//
// Each host renews one lease three times in each TTL, and every renewal is an ordered request. A host's request costs
// more than one of a shared client, which packs the operations of many callers into one signed request.
//
// # Network
//
// A client sends each write to every replica of the group, and the replicas do not forward it. Every replica answers a
// read whose result has at most 512 bytes. One replica sends larger results and watch events, and the others their hashes.
// The estimate assumes that each put has a batch to itself, so with hundreds of concurrent callers the nodes send far
// less. It leaves out background copies between nodes, and the previous values in watch events.
//
// # Hosts
//
// A host runs one node for every three cores, or for as many as the load needs. A group has at most f members on one
// host, so a cluster needs ⌈n/f⌉ hosts however large those are.
//
// # Backups
//
// A backup holds every version without the hash trees. The estimate counts the 38 backups that the package's timer keeps,
// and the backup host's temporary files and cache.
// That host works on one group with each core, and gets the fewest cores with which a full backup takes an hour, but at most 32.
// If its cores are given, it uses all that shorten the backup. A restore verifies group 0 before the others. The estimate assumes
// that the host's disk and link keep up, which has not been measured beyond two cores.
// An incremental backup takes a tenth of the time of a full one for its checks, and the rest in proportion to what it writes.
package sizing
