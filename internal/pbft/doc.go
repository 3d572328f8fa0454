// Package pbft implements Practical Byzantine Fault Tolerance for one group of
// replicas. A group of n tolerates f = (n−1)/3 members that behave arbitrarily.
// Safety never depends on timing; progress needs links that are eventually timely.
//
// [Replica] and [Client] are pure state machines: inputs go in and effects come out,
// with no goroutine, clock, lock, randomness, logger or disk. Package host drives a
// Replica, in a real node and in the simulator alike, and package client drives a
// Client. This package is a building block of Tagma. To replicate a service, use
// package service, or packages node and machine, instead.
//
// # Driving a replica
//
// Feed the log to a [Restore] and call [Restore.Replica]. Then work in rounds: step a
// [Clock], whatever has arrived, and a [Flush], which lets the primary propose one
// batch for the round. A frame passes [Replica.AdmitFrame] and [Replica.AdmitMessage],
// which drop duplicates and apply rate limits before any signature is checked.
// After each [Replica.Step], carry out the [Effects]: send Eager, append Records,
// hold Sends until those records are durable, and execute. Report finished work as
// [Synced], [Rooted], [Ended] and [Installed].
//
// The one rule: Step trusts that the signatures of a [Verified] were checked, and
// trusts nothing else about it. The type does not enforce this, so obtain it only
// from AdmitMessage or an [Opener]. Bad input becomes an [Event] or [Evidence], never
// an error or a panic. A replica that finds its own state wrong halts.
//
// # The protocol
//
// A quorum q is large enough that any two share a correct replica: 2f+1 of 3f+1.
// A slot is one sequence number.
//
// Normal case (normal.go). Clients send signed requests to all replicas. The primary
// assigns a batch to a slot in a pre-prepare. A backup that holds the batch's requests
// sends a prepare. The pre-prepare and q−1 prepares form a prepared certificate, of
// which a slot can have only one digest per view. Once that is durable the replica
// sends a commit. q commits commit the slot, and slots execute in order.
//
// Checkpoints (checkpoint.go). At least every K slots, and when the group goes idle,
// replicas sign their state root. q equal roots make the checkpoint stable: the window
// of L slots moves up, and [Replica.Carry] lets the host truncate the log.
//
// View change (viewchange.go, newview.go). A replica that suspects the primary, or sees
// f+1 others in higher views, stops voting and publishes its certificates. From q such
// messages the next primary proposes again, for each slot, the batch prepared in the
// highest view. Backups repeat that calculation. A committed batch was prepared by a
// quorum, so it is always chosen [I1].
//
// Catch-up (status.go, state.go). A replica with proof that it lacks something sends a
// status, and peers retransmit. It replays slots that f+1 peers claim to have executed,
// or has the host fetch a checkpoint's state. An idle group sends nothing [I10].
//
// Restart (restore.go). The log restores the view, certificates and synced votes. After
// a crash a backup abstains wherever it may have lost a vote, and a primary abdicates,
// so a correct replica never signs two conflicting votes [I6].
//
// Reads (read.go). A replica answers a read without ordering it, once it has executed
// every slot that it ever prepared. The client needs q equal answers [I8].
//
// Epochs. Membership is constant. When the host reports that a slot ended the epoch,
// execution stops, and a new Replica starts from that slot's stable checkpoint [I11].
//
// The scripts in testdata show these exchanges message by message. The manual
// (docs/internals/protocol) defines the invariants In and the durability rules Dn.
//
// # Structure
//
// The methods of Replica are the rules above. Its state belongs to these parts:
//
//	admission       admission.go      rate limits for each peer
//	requestPool     pool.go           pending requests, fair batching
//	offers          offers.go         who holds which large request
//	content.Store   content           batches and requests by digest
//	slotLog         slotlog.go        votes and certificates in the window
//	durability      durability.go     log records, and what waits for a sync
//	execution       execution.go      the position in the order
//	checkpoints     checkpoint.go     checkpoint votes, the stable certificate
//	readQueue       read.go           reads that wait for their barrier
//	primaryMonitor  monitor.go        when to relay, suspect or abdicate
//	viewChange      views.go          view-changes, new-views, their timers
//	catchUp         catchup.go        where the peers stand
//	pacer           pacing.go         what was lately sent to each peer
//
// Messages and evidence are in package message, and the client is in internal/session.
//
// # Sources
//
//	[PBFT99]  Castro, Liskov: Practical Byzantine Fault Tolerance, OSDI 1999
//	[TOCS02]  Castro, Liskov: Practical Byzantine Fault Tolerance and
//	          Proactive Recovery, ACM TOCS 20(4), 2002
//	[Narwhal] Danezis, Kokoris-Kogias, Sonnino, Spiegelman: Narwhal and Tusk, EuroSys 2022
//
// Departure: all votes but commits are signed, so that certificates convince third
// parties and the Q set of [TOCS02] is not needed.
//
// Departure: the log is durable, with one sync on the critical path, so acknowledged
// writes survive a power loss of all replicas [I5].
//
// Departure: backups also replace a primary that is slow but never times out.
package pbft
