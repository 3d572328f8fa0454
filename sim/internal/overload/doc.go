// Package overload simulates admission control on nodes that lack CPU time.
//
// Whether a correct client is taken for a flood depends on how long the node needs for each frame, and on what the client
// sends meanwhile. The other simulators have no such times. This one runs the real rules of both sides, which are package
// admission and pbft.Client, and models what lies between them:
//
//  1. Each of four nodes has one CPU. Every frame, signature, slot and operation takes some of its time (node.go).
//  2. The group is correct. Its primary proposes what it holds, and a slot executes once three nodes have its requests.
//  3. A connection delivers frames in order, and keeps them while the node's queue is full (host.go).
//
// For example, a host with 512 callers in as many keyspaces has 512 requests under way. They take the nodes half a second,
// in which each session repeats its request twice. [Run] reports whether the nodes then rank that host as wasteful.
//
// It has no handshakes, reads, leases or faults of replicas.
package overload
