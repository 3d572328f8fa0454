// Package health decides which replicas of a cluster are healthy, and what an
// operator should do about the others. It is the logic behind `tagma status`.
//
// [Survey] sends two reads and a probe to every replica and compares the answers.
// It trusts no single replica: one is called lying only on evidence that it signed,
// on a reply that differs from those of f+1 others, or on the word of f+1 others.
// Nor does it trust its own view: a group is lost only if nodes confirm that.
// Text that a replica chose is made printable before it enters a [Report].
//
// # Missing links
//
// The members of a quorum must be able to reach each other. If nodes 1 and 2 of four cannot, the group still
// serves, but it would stop if either of the others failed. `tagma status` and `tagma doctor` therefore have
// the members probe each other, and report a link as missing if no probe returns over it. Stop no other
// node until that link works.
//
// `can lose` counts a missing link as the failure of one of its two nodes, and all missing links of one
// node as a single failure. It also counts a node whose key has just been replaced. While a link is missing,
// nodes postpone their key rotations, and `tagma node replace` refuses if the remaining quorum needs that link.
package health
