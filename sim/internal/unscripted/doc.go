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
package unscripted
