// Package readindex lets a replica answer a read as it would have after an earlier slot.
//
// The problem: a range reports the keyspace's revision, and under writes no two replicas are at the
// same revision when the question reaches them. Their answers differ although none lies.
//
// The client therefore first learns how far the replicas have executed, picks one slot, and asks for
// the state after that slot (docs/internals/protocol/reads.md). The store keeps old revisions, so a
// replica only needs to know which revision the keyspace had then. For each keyspace that was read
// lately, a [History] records that after every slot that changed it:
//
//	slot 40: revision 7
//	slot 43: revision 9, locked
//	slot 44: revision 10
//
// A read after slot 42 sees revision 7. A read after slot 43 cannot use the past, because a transaction held a
// lock and may already have been acknowledged; the replica answers from its present state instead.
//
// The same History remembers how many keys some ranges had, so that a range with a limit need not count them again,
// and where the changes of some ranges are, so that watchers that catch up together cause one search.
//
// Nothing here is replicated, and forgetting a History is always safe. Package exec keeps the [Index], and
// gives package kv a [Scope] with each read.
package readindex
