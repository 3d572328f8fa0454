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
//   - Bound the work, because Execute blocks the replica. An operation has at most 1.5 MiB
//     by default, and the results of one request at most 3.75 MiB.
//
// An operation sees only one keyspace. Call.Seq and Call.Time never decrease within it, but may
// jump when it moves. One call of Client.Do executes at most once. After an unknown outcome a second
// call may execute as well, unless the machine remembers an ID for each operation, as examples/ledger does.
//
// # Optional interfaces
//
// A [Reader] serves read-only operations without ordering them. A [Timed] machine
// expires state at an agreed time. A [Saver] identifies operations that remain
// allowed when the disk or the quota is full. A Reader with access rules of its own
// needs [ProofGuard]. A [Publisher] has events that clients can follow. See also [Leased], [Authenticator], [AccessResetter], [SizeLimiter]
// and [Splitter].
//
// A [Versioned] machine can change its logic in a rolling upgrade. A [Tombstoner] keeps its versions rising
// when a keyspace is deleted, and a [Bumper] after a restore or a recovery that loses writes; otherwise
// versions are used again. A [Restorer] allows the restore of one keyspace into a running cluster.
// Without Saver, a full disk refuses all operations, and a quota those that turn out to add data.
// A [Stateless] machine answers sooner; read its warning before you embed one in another machine.
// A service.Service implements all of these except Authenticator, AccessResetter, SizeLimiter and Splitter.
//
// A [Named] machine keeps other programs from starting on its data. You can add a name at any time.
// To change or drop one, stop each node and edit the file MACHINE in its directory.
//
// # Testing and running
//
// Test a machine under faults with [github.com/tagma-db/tagma/sim.Check], and run it
// with [github.com/tagma-db/tagma/node]. See docs/guides/own-state-machine.md for a
// guide, and examples/counter and examples/ledger for complete programs.
//
// Some of the operator's commands need the machine. servicecli.Main gives a program all of them.
// The library has them too: node.WriteBackup backs up
// a stopped node, node.Restore restores a cluster, node.Recover rebuilds one from its surviving nodes, and
// node.RecoverGroup proposes the repair of one group. While a node rebuilds a group, it calls the machine
// from a second goroutine, on other rows.
package machine
