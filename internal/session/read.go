package session

import "github.com/tagma-db/tagma/internal/pbft/message"

// Read is an operation that writes nothing, with all that its caller asks of it. The replicas answer it without
// ordering it. If too few of them give equal results, even when they are asked again, it is ordered like any other.
type Read struct {
	Token    uint64 // comes back in its Completion
	Op       []byte // at most MaxOperation bytes, which must not change
	Deadline message.Ticks
	Kind     ReadKind

	// Exact needs answers from equal versions of the keyspace, and not only equal results.
	Exact bool

	// Page says that the result may be long. The read then gets a question of its own and more time, because asking
	// again or ordering it would multiply the load that made it slow.
	Page bool

	// After makes a Page continue a read at a fixed revision. It is the Horizon in the Completion of the page before.
	// The result is that of a correct replica which has reached the horizon, so f+1 matching answers suffice, and only
	// f+1 replicas are asked at first. It need not reflect what was written since. If the horizon is zero or of other
	// members, the page needs a quorum.
	After Horizon

	// Stale lets f+1 replicas answer, if its MaxAge is positive (stale.go). The operation must be fit for an
	// IndexedRead, and the driver must know of no move of the keyspace.
	Stale Staleness

	// Yields ends the read as Blocked if a lock lasts, or it is too long for a worker. It suits a read of several keys,
	// whose caller can still get the others.
	Yields bool
}

// ReadKind says how replicas that have executed different slots can come to equal answers.
type ReadKind uint8

const (
	// PlainRead needs q equal answers from the replicas' present states.
	PlainRead ReadKind = iota
	// IndexedRead can be answered from the past (indexed.go). Its operation must be a range, a read-only transaction or
	// a read of changes of the key-value store.
	IndexedRead
	// IndexedQuery is IndexedRead for a machine that can read only its present state.
	IndexedQuery
)

// Ask queues a read; Flush sends it.
func (c *Client) Ask(r Read) {
	d := &reading{
		operation: operation{token: r.Token, op: r.Op, deadline: r.Deadline, queued: c.now},
		exact:     r.Exact,
		page:      r.Page,
		yields:    r.Yields,
	}
	if r.Page {
		d.after, d.continues, d.tooCostly = r.After, r.After.members == c.cfg, r.After.tooCostly
		d.long = d.continues // a brief question would only add work
	}
	d.indexing = d.firstIndexing(r.Kind)
	if r.Stale.MaxAge > 0 {
		c.allowStale(d, r.Stale)
	}
	c.unread = append(c.unread, d)
}
