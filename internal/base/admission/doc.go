// Package admission decides which connection a node admits next, and which frame it handles next. It is pure: its
// drivers give it the time and the measured load, so that packages transport and node run the same rules as the
// simulator. Each rule names a scenario that fails without it. Those are tests of sim/internal/overload, or else of
// this package or of transport.
//
// # Which connection is next
//
// The [Acceptor] lets a connection wait up to 3 s for its TLS handshake (handshakes.go):
//
//  1. Networks take turns. Each may waste 33 handshakes a second, and all together 200 (TestAttacks/strangers and
//     strangers-spread). One whose last handshake has proven no key comes last (TestAttacks/strangers-spread),
//     and one that only wastes them gets an eighth (TestNetworkThatOnlyWastesGetsFewHandshakes).
//  2. A handshake that yields a link is not wasted (TestFleetJoinsAsFastAsTheCPUAllows), unless the link ends within
//     10 s (TestAttacks/handshakes), or its key has filled the node once already (TestKeyCannotRefillTheNodesForEver).
//  3. Nodes and operators have a second queue (TestOperatorGetsInBesideAFloodFromItsAddress).
//  4. Newcomers begin one at a time. While a lack of CPU time delays the present clients (delay.go), they also pause,
//     and then are refused (TestNewcomersDoNotCostEarlierHostsTheirLeases). That ends as soon as the node has nothing
//     to do (TestCorrectClientsOfAnyShape).
//  5. A client that has just lost its link is no newcomer. It passes those of its network, and rule 4 does not
//     apply to it (TestFleetReturnsAfterARestart).
//  6. When memory is short, the network with the most unproven connections loses one (applicants.go;
//     TestAttacks/slow-loris). A link goes only for a key or network that is within its share (links.go;
//     TestAttacks/connections). Dialers that find no place back off (redial.go; TestFullNodesGiveEachHostAQuorumOrNothing).
//
// For example, an overloaded node has just restarted. In the queue of one network wait a new host, and behind it a former
// one. The former one begins at once. The new one begins when the pause after the last newcomer has ended.
//
// # Which frame is next
//
// A frame waits in the [Queue], and each round of the [Scheduler] takes frames in this order:
//
//  1. Frames of replicas, for up to 10 ms. Votes therefore never wait long for clients (TestAttacks/sessions).
//  2. Calls that have waited in their client's backlog: all that a replica misses (TestParkedRequestsWaitUnlessMissed),
//     and for up to 1 ms those that may now begin.
//  3. Frames of clients, for up to 1 ms. Keys take turns, and so do the connections of one key. A call that would
//     exceed its key's share goes into the backlog instead, but not a connection's occasional renewal of leases
//     (TestHostsKeepTheirLeasesWhileTheirKeyFloods). A key that is alone has no such limit.
//  4. Frames of wasteful connections, which together get 1% of the time (TestAttacks/invalid-signatures, retransmission
//     and junk). A connection is wasteful while most of its frames are useless, apart from the repeats of a correct
//     client (repeats.go; TestClientWithManyKeyspacesIsNoFlood, TestRepeatsDuringALongStallAreNoFlood).
//
// A key's share is an in-flight quota of request cost (shares.go; TestAttacks/valid-flood and large-requests), less any
// debt for scans and long results (work.go; TestAttacks/scans). Frames that are not taken stay in the Queue, and a full
// Queue stops reading from their sender.
//
// For example, key A has 1,000 requests waiting, and key B sends one. B's is the second frame that is taken. From
// then on A may have only its quota in flight, and its further requests wait in its backlog. 100 ms after B's reply,
// A is alone again.
//
// # Backpressure
//
// A request that a replica has taken may still wait in its pool, while a large store paces its writes (flow.WritePacer).
// It counts as in flight meanwhile, so its key's later requests wait here. The longer latency also shrinks the client's
// window, and the excess then waits unsent at its source (TestThreeTimesTheCapacity).
//
// # Building blocks
//
// [Turns] is the queue that serves owners in rotation, and [Table] decides who gives way when a resource is used up.
// The gateway and package host use them too. Nothing here is safe for concurrent use.
package admission
