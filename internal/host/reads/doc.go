// Package reads answers the questions that a replica does not order, from its executed state
// (docs/internals/protocol/reads.md). Package host decides when a read may run.
//
// A [Server] sees the rows only as an exec.ReadOnly, and package exec does not import this one. So nothing here can
// change a replicated result, and its budgets need no protocol version. Clients compare the answers of several
// replicas, though, so those must stay the same as the last release's.
//
//   - server.go has the budget that all reads of a round share, which bounds their work [I9]. budgeted.go enforces it.
//   - read.go and readrun.go run the machine's reads. One that alone exceeds the budget is refused, and then ordered.
//   - indexed.go answers reads of the recent past, and lets a long one run in a worker.
//   - subscriptions.go opens a watch, and reads its history.
//   - queries.go and locks.go answer questions about the group: its keyspaces, their sizes, and their locks.
package reads
