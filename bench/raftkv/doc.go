// Command raftkv is the smallest durable key-value server on hashicorp/raft and
// raft-wal, for comparison. Its state is a map in memory, without history.
//
//	raftkv DIR CLIENT-ADDRESS RAFT-ADDRESS PEER-ADDRESS...
//
// A request is the lengths of key and value, one byte each, followed by both. An
// empty value makes it a linearizable get. A reply is a length byte and a value.
// On any error, such as not being the leader, the server closes the connection.
package main
