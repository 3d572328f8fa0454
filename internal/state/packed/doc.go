// Package packed is the on-disk form of package merkle's tree. The same changes give the
// same shape, digests and wire encodings, but a node is a flat byte string that is
// searched in place, and a parent finds its child by address instead of by digest.
//
// A tree is only a Ref to its root, so no part of it has to stay in the Go heap. Nodes
// are immutable: an Editor appends new ones, and older trees stay readable, from any
// goroutine, until their segments are dropped.
//
// Reads trust a node that passes its checksum. Nodes from anywhere else enter through a
// Fetch, which verifies each against its digest.
package packed
