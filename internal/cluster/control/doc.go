// Package control defines the control plane's wire formats. It is pure.
//
// An [Op] is an operation of a group's cluster keyspace, and is ordered like any
// other. A [Message] travels outside the order, between nodes or between a node and
// a client. It is unsigned: the link names its sender, and whatever a receiver acts on
// is certified or confirmed by f+1 members. Messages may be lost, and senders repeat them.
package control
