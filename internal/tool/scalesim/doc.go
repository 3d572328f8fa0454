// Package scalesim runs the real planner and directory for clusters that are too
// large to start. Groups are modelled: one that has a quorum answers its orders,
// and stores data in proportion to its share of the hash space. There is no
// consensus, network or disk. `tagma plan` and the planner's tests use it.
//
// Sources: docs/internals/planner.md.
package scalesim
