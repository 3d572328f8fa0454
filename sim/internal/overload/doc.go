// Package overload simulates admission control on nodes that lack CPU time.
//
// Whether a correct client is taken for a flood depends on how long the node needs for each handshake and frame, and on what
// the client does meanwhile. The other simulators have no such times. This one runs the real rules of both sides, which are
// package admission and session.Client, and models what lies between them:
//
//  1. Each of four nodes has one CPU, for which its goroutines queue. All work takes some of its time (cpu.go).
//  2. A host dials each node, and the node's Acceptor decides about the connection (link.go, server.go).
//  3. A connection delivers frames in order, and keeps them while the node's queue is full. The Scheduler takes them (node.go).
//  4. The group is correct. Its primary proposes what it holds, and a slot executes once three nodes have its requests (replica.go).
//
// For example, a host with 512 callers in as many keyspaces has 512 requests under way. They take the nodes half a second,
// in which an eager client repeats each twice. [Run] reports whether the nodes then rank that host as wasteful.
//
// [Run] also reports for how long any node has idled while its admission control kept something waiting (idle.go).
//
// Hosts need no CPU time, and links have no limit on their rate. There are no view changes, and no faults of replicas
// except crashes. A node restarts without any work of its own.
package overload
