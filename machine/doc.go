// Package machine defines the interface of a replicated state machine. Implement
// [Machine] to replicate your own service with Tagma, or use package service, which
// does that for handlers with Go types.
//
// It is one of the packages for users, which ARCHITECTURE.md lists.
//
// Every replica calls Execute with the same operations in the same order. A [Call]
// carries the operation, the client's authenticated public key and an agreed
// timestamp. The machine keeps its state in [Rows], an ordered key-value map that
// Tagma persists, checkpoints and transfers to replicas that fall behind. Each
// keyspace has its own rows, and may move between replica groups.
//
// # Requirements
//
//   - Be deterministic. The result and the writes must depend only on the rows and
//     the call. Use Call.Time instead of the clock, and avoid randomness, I/O, map
//     iteration order and floating-point arithmetic.
//   - Keep all state in the rows. Other state is lost on restart and state transfer.
//   - Validate Call.Op, because a client can send any bytes. Report an invalid
//     operation in the result; a panic would stop every replica.
//   - Validate before writing. Writes are not rolled back.
//
// # Optional interfaces
//
// A [Reader] serves read-only operations without ordering them. A [Timed] machine
// expires state at an agreed time. A [Saver] identifies operations that remain
// allowed when the disk or the quota is full. A Reader with access rules of its own
// needs [ProofGuard]. A [Publisher] has events that clients can follow. See also [Leased], [Authenticator], [AccessResetter], [SizeLimiter]
// and [Splitter].
//
// # Testing and running
//
// Test a machine under faults with [github.com/tagma-db/tagma/sim.Check], and run it
// with [github.com/tagma-db/tagma/node]. See docs/guides/machine-interface.md for a
// guide, and examples/counter and examples/ledger for complete programs.
package machine
