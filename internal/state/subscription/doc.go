// Package subscription pushes the changes of a keyspace from replicas to the clients that watch them,
// and lets a client verify them although f replicas may lie.
//
// # The problem
//
// A client can learn of changes by reading them from all replicas whenever the revision rises. Then
// every write costs every watcher a round of reads, whether or not it concerns that watcher. A
// subscription costs only what it delivers: a write that no subscriber wants causes no work for any.
//
// # The steps
//
//  1. A [Subscriber] sends each replica a [Request] that names key ranges and a first revision. The
//     request passes the read barrier, and the replica's [Hub] works out which of those keys the user
//     may read. The subscription is open once q replicas report the same keys.
//  2. While a replica executes a committed batch, the hub looks each changed key up in an interval
//     index. It encodes and hashes a selected event once, however many subscribers want it. For a long
//     value it takes the digest of the value's row (package rowdigest), unless a subscriber is too old for that.
//  3. For each subscription, every replica extends a hash chain by one link for each revision that
//     has selected events. Correct replicas have equal chains at equal revisions.
//  4. One replica, the sender, pushes the events in an [Update]. The others push only a [Mark], which
//     names a value of the chain, and a revision up to which no further link follows.
//  5. The subscriber recomputes the chain from the events. It delivers them up to the highest revision
//     for which the marks of f+1 replicas agree with its chain. One of those is correct, and a
//     committed revision never changes, so the events are right and none is missing.
//
// For example, replica 0 sends the event of revision 7 with the mark (link 7, through 7), and replica 1
// sends the same mark. With f = 1 the event is delivered. Later both answer a renewal with (link 7,
// through 90), and the subscriber knows that nothing else has happened to its keys up to revision 90.
//
// # When a subscription ends
//
// A replica ends a subscription whenever it cannot go on in this simple way: the subscriber is too slow,
// a revision is too large, the user's rights have changed, or the keyspace was moved, split or restored.
// It gives no reason. Once fewer than q replicas are left, the caller reads the changes with an ordinary
// read, which either catches up or returns the error that applies, and then subscribes again.
//
// A change of members ends it only at the replicas that leave; see [Subscriber.Follow].
//
// # Bounds
//
// A subscription causes work when others write, and not when its client asks, so a replica bounds it apart from
// requests and reads:
//
//   - Subscriptions take about 1.5 KiB each, and together an eighth of the group's write buffers, or at least 2 MiB. At
//     that limit, the key with the most loses its newest ones if it has clearly more than the newcomer's. Otherwise the
//     newcomer is refused.
//   - Events that await an acknowledgement take a quarter of the write buffers, or at least 8 MiB. At that limit, the
//     key with the largest backlog loses its slowest subscriptions.
//   - A subscription ends when its backlog exceeds four windows, or before a revision that exceeds 15/16 of its window.
//     It also ends if it selects more than its keyspace captures in a slot (topic.go).
//   - Each key has a token bucket for matching, hashing and sending events, and for checking rights (accounts.go).
//
// # Invariants
//
//   - Only committed batches feed a hub, and a hub affects no result, row or cost [I4].
//   - A mark of a correct replica is true: the chain covers exactly the selected events up to its revision.
//   - A subscriber delivers nothing, not even progress, on the word of fewer than f+1 replicas.
//   - Memory and work are bounded for each client key, and for each hub [I7].
//
// Both halves are pure: they have no clock or goroutine, so the simulator runs them unchanged.
// docs/internals/protocol/watches.md describes the protocol.
package subscription
