// Package placement defines a group's configuration: its members and their addresses.
// At protocol version 1, each configuration follows from the one before by a Change that
// an operator, or a member that rotates its own key, has signed. From version 2 on, the
// cluster directory (internal/cluster/directory) assigns members and keyspaces to groups.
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
