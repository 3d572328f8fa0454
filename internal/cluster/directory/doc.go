// Package directory is the cluster's directory: its nodes, groups, operators and
// client policy, and which group owns which keyspaces. It is pure.
//
// Group 0 keeps the directory in its replicated rows and changes it through a
// [Directory]: by operator [Command]s, by the [Status] that groups report, by
// opinions on a node's [Health], and by the planner's [Action]s. Everybody else
// holds a [Copy] or single rows, verified against a [Certificate]. A confined
// client gets only an [Excerpt], without the names of other clients and keyspaces.
//
// The directory never changes a group. It publishes [Orders], the group decides
// in its own order (package group), and the directory records the outcome before
// it asks for anything that depends on it. There is one directory per version [I13].
//
// Beside the directory, group 0 keeps a bounded history of [Event]s, which Commit derives
// from the signed commands and the changed rows.
//
// Sources: docs/internals/protocol/directory.md.
package directory
