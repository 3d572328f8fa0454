// Package datadir knows what is in a node's data directory, and decides whether a
// program may use it: the key must be a member's, the WAL that key's, and the build and
// the state machine those that wrote it.
//
// The server and the recovery tools share it. It runs no replica and opens no socket.
//
// Only a key that has never voted gets an empty WAL, because the WAL is the record of its votes.
package datadir
