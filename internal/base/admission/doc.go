// Package admission decides which frame a node handles next. It is pure: its driver gives it the time and
// the measured load, so that package node and the simulator run the same rules.
//
// A frame waits in the [Queue], and each round of the [Scheduler] takes frames in this order:
//
//  1. Frames of replicas, for up to 10 ms. Votes therefore never wait long for clients.
//  2. Calls that have waited in their client's backlog, and may now begin, for up to 1 ms.
//  3. Frames of clients, for up to 1 ms. Keys take turns, and so do the connections of one key. A call that would
//     exceed its key's share goes into the backlog instead. A key that is alone has no such limit.
//  4. Frames of wasteful connections, which together get 1% of the time. A connection is wasteful while most of its
//     frames are useless, apart from the repeats of a correct client (repeats.go).
//
// A key's share is an in-flight quota of request cost (shares.go), less any debt for scans and long results
// (work.go). Frames that are not taken stay in the Queue, and a full Queue stops reading from their sender.
//
// For example, key A has 1,000 requests waiting, and key B sends one. B's is the second frame that is taken. From
// then on A may have only its quota in flight, and its further requests wait in its backlog. 100 ms after B's reply,
// A is alone again.
//
// [Saturation] and [Delay] tell whether CPU time limits the node, and what that costs its clients. Package
// transport then admits new connections more slowly.
//
// Nothing here is safe for concurrent use.
package admission
