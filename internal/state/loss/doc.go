// Package loss describes what is missing from a state that is damaged in every store, and what
// that costs its users. It is the contract between the offline recovery and a state machine that
// can do without some of its rows (docs/internals/repair.md#accepting-a-loss).
//
// Package engine reports the [Damage], package host passes each keyspace's share to a [Mender],
// and the operator gets the [Item] list.
//
// The one rule: whatever is not certain to be current is listed. Doubt deletes users and roles, so that a loss
// never gives a right back, but it deletes no key. If the keys in doubt cannot be named, the recovery fails with [ErrUnlistable].
package loss
