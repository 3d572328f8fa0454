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
package protocol
