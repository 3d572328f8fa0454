// Package rowdigest lets a replica vouch for long values that it neither reads nor hashes.
//
// # The problem
//
// A client believes a watch event or a page of a list once f+1 replicas have sent its digest. If that is the
// hash of all its bytes, each witness reads and hashes every value, although its Merkle trees already have
// the digest of the row that holds the value. That digest is part of the state root, so its form is fixed:
//
//	SHA-256(head 14 | key 4+n | value)
//
// The head is the store's own business (kv/rows.go). It never changes, and is the same on all replicas.
//
// # The steps
//
//  1. A witness makes the outline of an event or a page: its usual encoding, with the digest of a row
//     in place of the bytes of each long value. It sends the [Sum] of that outline.
//  2. One replica sends the usual encoding, and the head of each of those rows.
//  3. The client hashes each head with the key and the value that it has received, and makes the same outline.
//
// For example, a page with a value of 3,000 bytes and one of 5 bytes has this outline:
//
//	count 2 | key a | length 3000 | row digest | revisions, lease | key b | length 5 | value | revisions, lease
//
// The outline keeps keys, lengths, revisions, leases and their order, so it binds all that the encoding does.
// A false head only makes the digests differ.
//
// The package is pure. A client may also ask for the hash of all bytes, so the messages of packages
// subscription and pbft name the form.
package rowdigest
