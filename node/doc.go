// Package node runs a Tagma node inside a Go program. Use it to embed the key-value
// store or to replicate a [machine.Machine] of your own; `tagma start` is built on it.
// Applications talk to the nodes through package client.
//
// It is one of the packages for users, which ARCHITECTURE.md lists.
//
// # Running a cluster
//
// A group of 3f+1 nodes tolerates f that crash or lie, so four is the usual size.
// [CreateCluster], like `tagma init`, writes a directory for each node and client. Move
// each node's directory to its host and call [Run] there, with the same machine everywhere:
//
//	err := node.Run(ctx, node.Options{Dir: "shop/node-0", Machine: ledger{}, Log: slog.Default()})
//
// Run joins the cluster, repairs lost or corrupt data from the other nodes, rotates the
// key if asked to, and stops cleanly when ctx ends. [Start] and [Join] are its single
// steps. A node changes no setting of the Go runtime. Give the process at least two
// processors (GOMAXPROCS), or checkpoints and compactions will delay its votes.
//
// # The data directory
//
// It holds the node's private key, the genesis, the write-ahead log (WAL, in log/), the
// cluster directory, and for each group a store and evidence against other nodes (rows/
// and evidence/ for group 0, groups/ID/ for the others). The WAL records what the key has voted
// for, so never run a copy of a directory or roll one back. Use [BackupCluster] for backups,
// and [Recover] or [RecoverGroup] after a permanent loss of quorum.
//
// # Failures
//
// After the first disk error a node stops voting and returns an error with the cause and
// the next step. It never retries a failed sync [D6]. Test for [ErrAmnesia], [ErrReplaced],
// [ErrWrongMachine], [ErrOtherVersion] and [ErrDuplicate] with errors.Is.
//
// # Design
//
// This package adds goroutines, sockets, a clock and a disk to the hosts of its groups, and decides
// nothing about the protocol. A Node has one disk, one set of peers and one scheduler;
// what belongs to a group is in a replica. They work in rounds under one loop lock, while
// slow syncs, flushes, checkpoints and scrubbing run in the background.
package node

// The files, by subject:
//
//   - Starting and joining: run.go, node.go, cluster.go, join.go, register.go, startup.go, listen.go.
//   - Checks before a node takes part: guard.go, duplicate.go, versions.go, served.go, trust.go, descriptors.go.
//   - The loop and its groups: loop.go, driver.go, replica.go, worker.go, readworkers.go, clock.go.
//   - Peers and their keys: peers.go, admission.go, outdated.go, standing.go, rediscover.go, relocate.go, renew.go, lineage.go.
//   - Clients and their load: scheduler.go, signatures.go, callers.go, subscribers.go, limits.go, cpuprobe.go.
//   - The disk: datadir.go, disk.go, diskshare.go, store.go, truncation.go, migrate.go, stall.go.
//   - Corruption: damage.go, scrub*.go, walrepair.go, divergence.go.
//   - Evidence and the audit log: evidence.go, accusations.go, convictionlog.go, audit.go.
//   - Backup and recovery: backup.go, restore.go, recovery.go, fence.go, outage.go. The packages under internal do
//     most of that work.
//   - Monitoring: monitor.go, endpoints.go, *gauges.go, counts.go, etcdmetrics.go, connections.go, copies.go,
//     costlog.go, deadlines.go, latency.go, traffic.go, usage*.go, vitals.go.
