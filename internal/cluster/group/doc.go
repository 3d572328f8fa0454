// Package group is a group's replicated control state: which keyspaces it serves,
// its copy of the policy, and its part in membership steps and moves. Group 0 also
// keeps the directory here. The package is pure; host runs it inside each slot.
//
// A group learns nothing from outside by itself. Its members verify a fact and
// state it in the order, and f+1 equal statements take effect [I13]. Everything else
// follows from the replicated state, so no single node drives a change and a crash
// loses no progress.
//
// Invariants:
//
//	I12  At most one group serves a keyspace, and its rows at open equal those at the seal.
//	I13  There is one directory per version, and a correct member checked every applied fact.
//	I14  A keyspace's revision, time, lease clock, policy number and Call.Seq never decrease.
//	I15  A source deletes only after the open, and a target only after a cancellation.
//	I18  Every figure in a report lies within those of the group's correct members.
//
// Sources: docs/internals/protocol/directory.md and moves.md.
package group
