// Package protocol defines protocol versions and the messages that raise a
// group's version. A version covers everything that decides a replicated result
// or the state root. The package is pure; host executes its Enable operation,
// node answers its queries, and client drives an upgrade.
//
// Each [Feature] is listed here with its first version. Other packages ask [Has],
// and compare no version with a number.
//
// An upgrade to version 2 has three steps:
//
//  1. An operator signs an Upgrade and sends this order to every member.
//  2. Each member durably marks its data directory so that older builds refuse
//     it, and then signs the same Upgrade as its consent.
//  3. The order and all consents are submitted as one Enable operation. The new
//     version applies from the slot after the one that executes it.
//
// A valid Enable therefore proves that no correct member can still run an older
// build. Later versions use the same consents in group 0, and reach the other
// groups through the directory; see directory.Upgrade. So do the versions of a
// machine.Versioned, which are upgrades with an [Upgrade.Machine].
// docs/adr/0012-protocol-versions.md gives the reasons for this design.
//
// # Older forms that the code keeps
//
//   - Format 1 of a data directory keeps tree nodes and an undo journal in Pebble, in the row spaces
//     2, 3, 5 and 7. The journal holds each slot's changes and replaced values. A start undoes slots
//     down to the newest checkpoint that is not above the stable one, and replays the log from there.
//     The conversion copies the trees, starts again after a crash, and empties those spaces.
//   - Version 1 has no directory, and changes members only directly. The upgrade builds the directory
//     from the members in force. Version 2 has no rows for retries or tasks.
//   - In a move at version 2, all writes use one credit and all writers wait for it. The source seals
//     when it is overdrawn by 128 pages, and cancels after it has throttled writers for 30 s, or if the
//     agreed time is ahead of the clocks. The target discards a page out of sequence, so the primary
//     submits all of them. Pages and seals are the same, so moves work during an upgrade.
//   - Before version 3, large requests are ordered without being spread first. A group at version 1
//     ignores those that v0.1 cannot decode, without blaming the sender.
//   - From version 3 on, groups confirm a new policy in the directory only for an hour from each
//     command of v0.2, which waits for that.
//   - To v0.1 and v0.2, frames go whole, and a short one overtakes only those that have not begun.
//     Their replicas answer a brief Read only with results of up to 512 bytes.
//   - A receipt without the group's directory row is checked against the genesis.
package protocol
