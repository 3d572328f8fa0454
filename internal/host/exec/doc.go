// Package exec turns a group's ordered batches into its replicated state.
//
// An [Executor] takes a batch and returns an [Outcome]: the replies, the keyspaces that
// changed, and whether the state needs a checkpoint. It also answers questions about the
// executed state, such as whether a request may be ordered. It has no
// replica, log, outbox or clock, and does not hash, save or transfer the [State]. Package
// host does that, for a running replica and for one that is replayed offline.
//
// # A slot
//
// [Executor.Execute] takes these steps in this order:
//
//  1. The control state begins its slot.
//  2. The machine expires what is due (due.go).
//  3. Each request passes the fence (fence.go) and its session (session.go). Its operations
//     then run on metered rows (usage.go), within the keyspace's limits (limits.go).
//     Those of the cluster keyspace may restore another keyspace (restore.go), or decide
//     transactions (commits.go).
//  4. An operator's task, such as deleting a keyspace, takes one step (keyspaces.go), or
//     else a split (split.go) or a staged restore (restoretask.go) does.
//  5. The usage rows and the due index are brought up to date.
//  6. The control state ends its slot. It comes last because a move copies rows here.
//
// The caller then sends the replies, calls [Executor.EndSlot], and takes a checkpoint if one is due.
//
// # Cost
//
// Execution is metered in cost units rather than time, so that all replicas stop at the same point. rows.go has the
// prices, and a machine charges other work with machine.Pay. Once a batch has reached its limit, its remaining requests
// are deferred to a later batch. Once a request has reached its own (work.go), its remaining operations are left out,
// and the client resubmits them.
//
// # Deferred work
//
// Some operations cause work after their answer. Each kind of it has a bound, and is charged to the share of a client
// key:
//
//   - The expiry of leases and logins, the counts and tombstones of large deletes, the sweep of history and the deletion
//     of a dropped keyspace's rows go on in later slots, in which keyspaces take turns (dueturns.go). Their measured cost
//     becomes a debt.
//   - Splits and defragmentations run one at a time. A split is charged by its measured cost, and a defragmentation by
//     a fixed one.
//   - The parts of transactions cause notices, reviews and fences, which twophase.Allowance bounds. An aborted part is
//     charged by its links and its time, and a committed one for what exceeds the size of its writes.
//   - A cancellation, a queue's or a pause's row, and the record of a new session are paid for in advance. A key has at
//     most 2,048 fences in a keyspace, and newkeyspaces.go bounds the keyspaces that it begins to use.
//   - Writes during a move are copied again, which the move's throttle bounds and charges by bytes.
//
// Execution only reports those costs. Package local keeps the debts, and paces the parts.
//
// # Protocol versions
//
// [Executor.Has] says whether the next slot has a protocol.Feature, and tracked.has whether the
// running one does. Executor.authority picks who decides on clients, placement
// and time: the control state, or the static options of a group that has none.
//
// # The packages above
//
// What may change in any release is not here. Package local has a replica's heuristics, and package reads answers
// unordered reads. Both get [ReadOnly] rows, and the [Report] of each committed slot.
//
// Package offline recovers and migrates a state on which no replica runs. It writes through an [Editor], has a
// [Repair] make this package's own rows agree after a loss, and follows the replayed slots as a [Supervisor].
//
// # Invariants
//
//   - The rows, the [Record] and the results follow from the batches and the [Options] alone [I4].
//     So does the cost of a batch, which decides what is postponed: it never depends on a cache
//     or on where a row is stored.
//   - A request executes at most once, because its session and its result are rows under the
//     state root [I3]. A refusal that another replica or group might not share is never definite.
//   - Only Execute writes, apart from an [Editor] of an offline state.
//   - The work of a batch is bounded [I9].
//   - What a request causes in later slots is bounded (allowances.go, dueturns.go), and charged to its
//     client key.
//   - A released version never changes. Its results, costs and refusal texts are all replicated.
package exec
