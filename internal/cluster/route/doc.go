// Package route decides where a client sends its operations. It is pure, so that
// package client and the simulator run the same decisions.
//
// A [Table] holds the verified part of the directory that a client has needed so far.
// A [Path] chooses the group for one keyspace. Its driver keeps the session on that
// group with session.Client.Follow, which resends the same request frames and discards
// all answers so far: answers of different groups or epochs never count together.
//
// Routes affect only latency. A group refuses every keyspace that it does not serve,
// so an outdated route cannot produce a wrong result.
package route
