// Package multihost is a node without I/O: the hosts of all its groups, and the control
// plane around them. It is pure, so package node and the simulator run the same code.
//
// A [Node] dispatches frames to its hosts, shares one log among them, keeps a verified
// copy of the directory, joins and leaves groups as that says, and witnesses facts for
// its groups. In group 0 it also probes nodes and runs the planner. None of this has
// durable progress of its own: each duty is derived from replicated state and repeated
// until that shows its effect. Execution never consults the node's copy.
//
// The Node itself keeps the log and the set of replicas, and calls the types that own the other
// duties: follower, rebuilder, upgrader, disks, timekeeper, prober, registrar, accuser and examiner,
// and for each replica a pageScheduler and a noticeExchange. Those see the node only through env.
//
// Invariant:
//
//	I16  A key takes part in a (group, epoch) with one unbroken log.
//
// A driver opens a round with Begin, reports what has happened, and closes it with End.
// Then it syncs the log if NeedsSync, flushes the stores for which NeedsFlush, checks Err,
// and arranges the next round for Wake.
package multihost
