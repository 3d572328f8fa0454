// Package health decides which replicas of a cluster are healthy, and what an
// operator should do about the others. It is the logic behind `tagma status`.
//
// [Survey] sends two reads and a probe to every replica and compares the answers.
// It trusts no single replica: one is called lying only on evidence that it signed,
// on a reply that differs from those of f+1 others, or on the word of f+1 others.
// Nor does it trust its own view: a group is lost only if nodes confirm that.
// Text that a replica chose is made printable before it enters a [Report].
package health
