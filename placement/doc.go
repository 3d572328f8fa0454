// Package placement is who serves what: today the configurations of one group,
// which is its own directory. A configuration names the group's members and
// where they are reached; each follows from the one before by a Change that an
// operator, or a member that renews its own key, has signed.
//
// It decides and encodes; it sends, stores and certifies nothing. Package host
// executes changes, package client follows them, operators' tools sign them.
//
// The one rule: whether a change is allowed follows from the configuration
// before and the change alone, so that all replicas decide alike [I11].
//
// Sources: docs/internals/protocol/membership.md; Rodrigues, Liskov et al., Automatic
// Reconfiguration for Large-Scale Reliable Storage Systems, IEEE TDSC 2012.
package placement
