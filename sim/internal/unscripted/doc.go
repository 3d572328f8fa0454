// Package unscripted is a Byzantine replica without a script. It takes a message that a
// correct replica would send, in its own role or another, changes one field and signs the
// result with its own key. A digest becomes that of a frame of any kind, whether overheard
// or forged for the purpose, and the liar supplies that frame to whoever fetches it.
//
// An [Updater] lies to subscribers. It forges, omits, reorders and withholds events and marks, and a
// [Forger] recomputes the hash chain that covers them, as the liar signs its other lies again.
//
// A [Saboteur] stands between a whole node and the network. It drops, delays and changes frames of
// every [Kind], by a pattern for each kind and receiver.
//
// The package knows the layout of messages, but nothing of how a replica treats them. Keep it
// so: a rule aimed at a known fault belongs in a directed test.
//
// # Selective liars
//
// A Saboteur also controls state transfer, replies, subscriptions, control messages, clock polls and link probes. For
// each kind and receiver it keeps a habit: a cycle of up to four moves, each of which passes, drops, delays or changes
// a message. Habits last for seconds or for ever, because a retry defeats a lie that is told only once. It also forges
// messages of every kind, including those that only tools send.
//
// The kinds come from the tables of packages pbft and control, so the liars cover a new message without any change.
// TestEveryFamilyOfFramesIsKnown fails if the source builds a frame outside those tables, and
// cluster.TestLiarsTouchEveryKind if simulated runs leave a kind out.
package unscripted
