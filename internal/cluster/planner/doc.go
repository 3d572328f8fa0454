// Package planner decides which nodes form which groups, and how much of the hash
// space each group owns. It is pure and keeps no state: every member of group 0
// calls [Next] on its copy of the directory, and a plan takes effect once f+1 of
// them have computed it.
//
// The planner looks at the cluster as it will be when the changes under way have
// finished, so it can run at any time without repeating them. It aims at groups of
// equal weight and four seats on every node. Each optional change lowers, in this
// order, the number of members that share a fault domain, the variance of seats per
// node, or the variance of weights, and raises no earlier one. It therefore converges.
//
// Once a group has outgrown the floor, the groups' reports of bytes and load take the
// place of weights. Each move then lowers one score, so moves end while the figures hold.
//
// Sources: docs/internals/planner.md.
package planner
