// Package admission decides which connection a node admits next, and which frame it handles next. It is pure: its
// drivers give it the time and the measured load, so that packages transport and node run the same rules as the
// simulator. Each rule names a scenario that fails without it. Those are tests of sim/internal/overload, or else of
// this package or of transport.
//
// # Which connection is next
//
// The [Acceptor] lets a connection wait up to 3 s for its TLS handshake (handshakes.go):
//
//  1. Networks take turns. Each may waste 33 handshakes a second, or four if it does nothing else
//     (TestNetworkThatOnlyWastesGetsFewHandshakes), and all together 200. One whose last handshake has proven no key,
//     or none yet, comes last (TestAttacks/strangers-spread).
//  2. A handshake that yields a link is not wasted (TestFleetJoinsAsFastAsTheCPUAllows), unless the link ends within
//     10 s, or its key has filled the node once already (TestKeyCannotRefillTheNodesForEver).
//  3. Nodes and operators also have a second queue, without pauses (TestOperatorGetsInBesideAFloodFromItsAddress).
//  4. A newcomer begins only when the one before it has got the CPU. While a lack of CPU time delays the present
//     clients (delay.go), newcomers also pause (TestNewcomersDoNotCostEarlierHostsTheirLeases). At a long delay they wait
//     up to 3 s more and are then refused, unless their key has few links (TestOverloadedServerKeepsItsLinksAndAdmitsOnlyLightKeys). All that ends
//     as soon as the node has nothing to do: at once if no request waits for a reply, and otherwise when it is quiet
//     (TestCorrectClientsOfAnyShape, TestNoNodeIdlesForAdmission). A node is quiet after 20 ms without a frame to handle,
//     apart from wasteful ones, and without a round of over 1 ms (TestLongRoundIsNoQuiet).
//     The wait for a restarted group to form is no delay (TestClientDelayOverTime).
//  5. A client is returning for a minute after it has lost a link that had held for 5 s. It redials quickly, and rule 4
//     does not apply to it (TestFleetReturnsAfterARestart). Within a network it alternates with the newcomers that
//     may begin (TestNewcomerGetsInBesideFalseClaimsFromItsAddress).
//  6. When unproven connections fill the memory or number 8,192, the network with the most loses one (TestCrowding),
//     and the node accepts slowly (TestAttacks/slow-loris). A link goes only for a key or network that is within its share
//     (TestManyAddressesDoNotOutweighTheShareOfAKey). Dialers that find no place back off, and a dialer's links return
//     together (TestLinksThatWereTurnedAwayReturnTogether).
//
// For example, an overloaded node has just restarted. In the queue of one network wait a new host, and behind it a former
// one. The former one begins at once. The new one begins when the pause after the last newcomer has ended.
//
// # Which frame is next
//
// A frame waits in the [Queue], and each round of the [Scheduler] takes frames in this order:
//
//  1. Frames of replicas, for up to 10 ms. Votes therefore never wait long for clients (TestVotesDoNotWaitForClients),
//     nor clients for a faulty replica (TestFaultyReplicaCannotStopTheClients).
//  2. Calls that have waited in their client's backlog: all that a replica misses (TestParkedRequestsWaitUnlessMissed),
//     and for up to 1 ms those that may now begin.
//  3. Frames of clients, for up to 1 ms. Keys take turns, and so do the connections of one key. A call that would
//     exceed its key's share goes into the backlog instead, but not a connection's occasional renewal of leases
//     (TestRenewalsPassTheCallsOfTheirOwnFleet). A key's requests leave its backlog in order. Its reads need no quota, and
//     pass them (TestAllCallsOfADebtorWaitInOrder). Once the backlog is full, at 64 calls and one for each further connection,
//     no frame of that key is taken until it is empty (TestRequestsBeyondAFullBacklogWaitInTheInbox).
//  4. Frames of wasteful connections, which together get 1% of the time (TestAttacks/invalid-signatures, retransmission
//     and junk). A connection is wasteful while most of its frames are useless, apart from the repeats of a correct
//     client (repeats.go; TestClientWithManyKeyspacesIsNoFlood, TestRepeatsDuringALongStallAreNoFlood).
//
// A key's share is an in-flight quota of request cost (shares.go; TestAttacks/valid-flood and large-requests), less any
// debt for scans and long results (work.go; TestAttacks/scans, TestExpensiveCallsGoOneAtATime,
// TestCheapCallsPrepareNoSecondBurst). One share covers all groups of the node, so requests to a stalled group delay
// the key's other requests. Frames that are not taken stay in the Queue, and a full Queue stops reading from their sender.
//
// A key that is alone has no quota, but any key waits while it has 1,984 requests of the last 3 s in flight, because
// the pool would refuse many more. Each time that the node falls quiet, the waiting keys take turns at one more quota
// (both TestNoNodeIdlesForAdmission). That loan pays no debt, and is not for a request that alone exceeds a quota
// (TestLoansAreNotSavedUp, TestLargeRequestsGainNothingFromSlowDisks).
//
// For example, key A has 1,000 requests waiting, and key B sends one. B's is the second frame that is taken. From
// then on A may have only its quota in flight, and its further requests wait in its backlog. 100 ms after B's reply,
// A is alone again.
//
// # Backpressure
//
// A request that a replica has taken may still wait in its pool, while a large store paces its writes (flow.WritePacer).
// It counts as in flight meanwhile, so its key's later requests wait here, and the node is not quiet. The longer latency also shrinks the client's
// window, and the excess then waits unsent at its source (TestThreeTimesTheCapacity).
//
// # What a hostile party gains
//
// The pauses of an overloaded node leave as few as five handshakes a second. A flood without a key then needs about 300
// networks to take every turn, and the holder of a key only 16, until that key is revoked. A key with many addresses
// can reduce another key to its guaranteed share of the links, but no further (links.go).
//
// # Building blocks
//
// [Turns] is the queue that serves owners in rotation, and [Table] decides who gives way when a resource is used up.
// The gateway and package host use them too. Nothing here is safe for concurrent use.
//
// # Limits in other packages
//
// Any peer may be hostile, so every resource that remote input can consume has a bound [I7]. The others are described
// beside the code that enforces them:
//
//   - Package transport bounds the queues and buffers of a connection.
//   - Package flow sizes windows and timers, and paces writes and background copies.
//   - node/signatures.go checks requests ahead of the loop, and node/callers.go bounds the routes of replies.
//   - In package pbft, admission.go limits what one peer may cost, quota.go and loans.go divide the pool among client
//     keys, shares.go and rivals.go apply the shares to relayed requests, and backpressure.go waits for the store.
//   - Package internal/host/exec meters execution, and internal/host/local charges for the work that follows an answer.
//   - In package host, serve.go, timeshare.go and transfer.go bound state transfer, and readqueue.go the reads that
//     wait.
//   - Package subscription bounds the memory and the work of subscriptions.
//   - In package multihost, messenger.go limits control messages, and pagepace.go makes moves yield to clients.
//   - In the client, package internal/session has the shared window and the rules for repeats. Package
//     client/internal/conn batches operations (batcher.go), and allows for a lack of CPU time (stalls.go).
package admission
