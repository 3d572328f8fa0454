// Package salvage finds the newest state of a stopped group that its survivors can prove,
// and moves it between nodes. It is pure, so package node and the simulator run the same code.
//
// [Logs] says what signatures prove: a chain of epochs, certified checkpoints, and the
// prepared slots above them. A [Donor] serves one survivor's log and certified state, and a
// [Builder] fetches those, and turns them into the first state of the group's successor. If all
// stores are damaged, the builder takes each item from any survivor that has it intact.
//
// Every kind of recovery takes its decisions here, whether its inputs come from running nodes, from
// directories or from a backup: [Coverage] and [Recovered] say whether writes may be lost,
// [Seating] chooses the new members, and [Successor] writes their first state.
//
// Its one rule: nothing enters a state on a survivor's word. A liar can withhold what only
// it knows, or claim to know of more, which makes the result count as lossy. One that has the retired
// keys of a past quorum can do more; logs.go says what is done about that, and a Builder
// attests no state that they could have signed.
//
// Sources: docs/adr/0019-backup-and-recovery.md.
package salvage
