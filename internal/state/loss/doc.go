// Package loss describes what is missing from a state that is damaged in every store, and what
// that costs its users. It is the contract between the offline recovery and a state machine that
// can do without some of its rows (docs/internals/repair.md#accepting-a-loss).
//
// Package engine reports the [Damage], package host passes each keyspace's share to a [Mender],
// and the operator gets the [Item] list.
//
// The one rule: whatever is not certain to be current is deleted and listed. A loss never
// gives a right back or exposes an older value. Where it could, the recovery fails with [ErrUnlistable].
package loss
