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
// Sources: docs/internals/testing.md#cluster-simulation.
package cluster
