// Package edverify verifies Ed25519 signatures with precomputed tables for keys
// that are known in advance, such as those of a group's members, and for keys that sign often.
//
// It accepts exactly the signatures that crypto/ed25519 accepts, because replicas
// must agree on which requests are valid. It handles only public data and does not
// run in constant time. See docs/adr/0007-signature-tables.md.
package edverify
