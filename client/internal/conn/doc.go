// Package conn is the connection behind package client: the links to nodes, the routes to
// groups, and the sessions in which operations are sent and answers are counted. It treats
// operations as bytes, and knows nothing of the client's API, its users or its tables' layout.
//
// [Open] starts a [Router], which all keyspaces share. [Router.Bind] returns the [Keyspace]
// of one session, and [Keyspace.Do] runs a [Call] in it. One goroutine does the work in
// rounds: it dispatches the frames that have arrived, steps each session's loop around a
// session.Client, and flushes what the batcher does not hold back. Callers only queue calls and wait.
//
// Questions outside a session are sent by the caller's goroutine: to every member by
// [Keyspace.Probe], [Keyspace.Query] and [Keyspace.Survey], or to one node by
// [Keyspace.Exchange]. Their answers are not verified here.
//
// While a group is out of reach, the router searches for a cluster that has succeeded its own.
// It follows one only on the signatures of the threshold of the operators that it has verified.
//
// Answers count together only if they come from the members of one epoch [I11].
// Locks are taken in this order: Router.routing, Router.mu, and then any other.
package conn
