// Package shape holds the rules that determine the root of a Merkle tree: when a node
// is split or joined, and how it is hashed. Package merkle, which documents them, applies
// them to trees in memory, and package packed applies them to trees on disk.
//
// Changing any of these rules changes the protocol version.
package shape
