// Package events serves the event log of a machine.Publisher to its clients.
//
// # The problem
//
// Followers need three things that a machine's author should not have to write: pages of past events,
// events pushed as they happen, and the version at which a read was answered. The first and the last
// must also work in the order, because under writes the replicas may never give equal unordered answers.
//
// # The steps
//
//  1. A client sends a [Query] or a [VersionedRead] as an ordinary read. Both begin with a prefix
//     that is reserved for a Publisher, and for no other machine.
//  2. The replica answers it with [Read] in place of the machine, whether it is ordered or not.
//  3. A subscription (package subscription) opens with a Query too. [SourceOf] presents each event to
//     the hub as the change of a key: the topic is the key, and the position is the revision.
//
// For example, a follower of the topic "done" asks for the positions from 7 to 90. A replica scans
// those events, and answers with the two of that topic, through 90. The follower then subscribes from 91.
//
// At a quota, [MakeRoom] deletes the oldest events.
//
// # Invariants
//
//   - A page depends only on the query and on events that never change, so replicas at different versions agree on it.
//   - A page costs a bounded number of rows and bytes, however rare its topics are [I7].
//   - No page or subscription continues from a version that a restore, a recovery or a deletion has replaced.
//
// The package is pure. docs/internals/protocol/events.md describes the protocol.
package events
