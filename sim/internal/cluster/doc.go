// Package cluster simulates whole clusters deterministically: several groups, the
// directory, membership changes and moves. Package sim covers one group in more depth.
//
// Nodes run the real multihost.Node, planner and key-value machine, and clients run the
// real session and routing code. The network, clocks, logs, stores and signatures are
// models. A scenario is a sequential script that advances virtual time as it waits.
// Random scenarios also vary each replica's local options, and the times that primaries propose.
//
// The checks do not ask the nodes. A ledger per group rebuilds the rows from the first
// execution of each slot, and a reference copy of each keyspace, which never moves,
// repeats every operation. They check I1, I3, I6 to I8, I12 to I16, I18 to I20 and I22 as the run
// proceeds, and I21 on the history of a bank's clients. A chronicle of the reference copy's changes
// decides what a watcher must get from its subscriptions.
// Every run ends by healing all faults and checking I9 and I10.
//
// # Scenarios
//
// scenarios.go lists them. A random scenario draws crashes, partitions, cut links, paused hosts, full disks, clock
// skew, and lost, late or duplicated frames from its seed. The seed also selects one step of a change at which nodes
// lose power. A campaign of 200 seeds or more fails unless it has reached every step and fault.
// TestInterruptionAtEveryStep also cancels changes and exhausts disks and quotas, and each change must then finish or
// roll back. Low seeds draw none of the newer faults, because mutants rely on their runs.
//
// Clusters run the newest protocol version. Some have an older genesis, at whose version their new groups start.
// Only the scenarios of an upgrade run the previous version under faults.
//
// Liars forge statements, reports, pages and routes, and unscripted ones change one field of any message. A hostile
// client exceeds its rights, poses as replicas and operators, replays and damages requests, and abandons or falsifies
// parts of transactions. variation.go, outage.go and tenant.go describe three further methods.
//
// # Checks
//
//   - Every execution of a slot makes the same writes and the same checkpoint [I1, I4].
//   - Results and reads match the reference copy, which runs each operation once [I3, I8].
//   - A tentative result that a client has accepted is the one that is finally executed [I5].
//   - No correct node is accused, contradicts its own signature, or returns to an earlier view or epoch [I6, I16].
//   - A walk of each node's memory stays within the bounds of memory.go [I7].
//   - Correct primaries stay while links are timely. After the faults heal, the members' clocks agree within 15 s, and
//     all work finishes. A cluster without liars then sends only probes [I9, I10].
//   - Only one group serves a range. A move preserves its rows, and deletes the old ones only afterwards [I12, I15].
//   - Each applied order, policy, configuration and report existed at its origin [I13, I18].
//   - Clocks, policy numbers and sequence numbers never decrease [I14].
//   - Each vote, fence, unlock and answer excludes some outcomes of its transaction, and one must remain. No part is
//     accepted once agreed time has passed its deadline [I20].
//   - Writes, reads and real time form no cycle, and every snapshot has the bank's total [I21].
//   - A lock ends within 5 s of its deadline or of the last fault, whatever liars and hostile clients do [I22].
//
// In the scenarios watches and events, watchers run the client's real verifying code inside a model of its loop. Each
// delivery must have exactly the selected changes of the reference copy, and must not pass an event that it lacks, a
// restore, a deletion or a split. A subscription selects by rights that include every change acknowledged before it
// began, and delivers nothing from the slot that ends them. Only a liar may be accused of false events.
//
// In the scenario ranges, rangeaudit.go judges indexed reads against the reference copy as it was after each slot,
// without the read index or remembered counts. In far-claims, fewer than 1% of the reads may be ordered, beside a liar
// that claims far slots and revisions.
//
// In the scenario stale-reads, the sessions of a client share routes and horizons, as in package client. It is next to f
// liars and a lagging replica, and staleaudit.go judges each stale read by its guarantee, in true time.
//
// Every change must be dated by its slot's Call.Time. In the scenario times, a datebook judges reads at a time beside
// an upgrade, splits, moves, compactions and clocks that were ahead, and requires a reason for each refusal.
//
// In transferred-delete, moved-delete, split-delete and restored-delete, a long delete waits for its count across
// such a change, and must then report exactly the keys that it has deleted.
//
// # What is left out
//
// The scenario room has no faults but one lost node or one that lies about its disk, and models only the bytes of keyspaces.
// The scenario hosts has no hostile client, zones or full disks that the planner sees.
// The scenario zones has no hostile client, splits, restores or evictions. hostile-tenant has no faults, and does not
// count rows that are only read. ranges has no access rules, no splits, no page that ends at its limit, and no reads
// that share a question. stale-reads has no hostile client, access rules, coordinators or verified reads.
//
// docs/internals/testing.md#cluster-simulation has the commands.
package cluster
