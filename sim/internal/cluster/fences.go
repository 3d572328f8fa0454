package cluster

import (
	"slices"

	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/kv"
)

// followFences looks at the fences of a group's keyspaces after a slot. A fence means an abort, and
// must stay for as long as its part could be accepted [I20].
func (c *commits) followFences(l *ledger, touched []*keyspace) {
	for _, tx := range c.all {
		for _, p := range tx.parts {
			if p.k.owner != l {
				continue
			}
			if slices.Contains(touched, p.k) {
				c.followFence(l, p)
			}
			if p.fencedIn != nil {
				c.noteChanges(l, p, "fences")
			}
		}
	}
}

func (c *commits) followFence(l *ledger, p *part) {
	canceller, fenced := p.row(l, rowFence)
	switch {
	case fenced && !p.barred:
		c.w.require(!p.accepted, "I20: %s has fenced %v after accepting it", p.k.name, p.tx)
		c.narrow(p.tx, aborted, "%s has fenced it", p.k.name)
		if canceller == "" {
			p.fencedIn, c.steps = l, append(c.steps, p.role()+" fenced")
		}
	case !fenced && p.barred:
		c.w.require(l.state().CallTime(p.k.name, l.time) > p.tx.id.Deadline, "I20: %s has dropped the fence of %v before its deadline", p.k.name, p.tx)
		p.fencedIn, c.steps = nil, append(c.steps, "fence expired")
	}
	p.barred = fenced
}

// hasFence reports whether a keyspace has a fence that a waiter has asked for.
func (c *commits) hasFence(k *keyspace) bool {
	return slices.ContainsFunc(c.all, func(tx *transaction) bool { return tx.in(k) != nil && tx.in(k).fencedIn != nil })
}

// urged reports whether a part's keyspace is asking for the missing parts to be fenced.
func (p *part) urged() (urged bool) {
	if p.record == "" {
		return false
	}
	rows := storage.NewMemRows()
	rows.Set(p.rowKey(rowRecord), []byte(p.record))
	rows.Set(append(p.rowKey(rowPeers), 0), []byte(p.peers))
	for pending := range twophase.Open(twophase.Env{Rows: rows}).Pending {
		urged = pending.Urged != 0
	}
	return urged
}

// checkRefusal requires that the reason which a keyspace gives for refusing a part is true.
func (c *commits) checkRefusal(p *part, op kv.Prepare, r kv.Result) {
	w := c.w
	reason, explained := r.Reply.(kv.RefusalReply)
	w.require(!explained || op.Ticket != 0, "upgrade: %s has explained its refusal of a part without a ticket", p.k.name)
	if reason.Stale {
		w.require(op.MustHold && !p.comparesHold(), "I20: %s has falsely called %v stale", p.k.name, p.tx)
		w.Coverage["stale parts"]++
	}
	if reason.Silent != "" {
		c.steps = append(c.steps, "silent keyspace named")
	}
	if p.fencedIn != nil && (reason.Late || r.Code == kv.CodeConflict) {
		w.Coverage["parts that met their fence"]++
		if p.fencedIn != p.k.owner {
			w.Coverage["parts that met a moved fence"]++
		}
	}
}

// dawdle runs a transfer as a correct client on a slow link does. The part of one account is
// delayed, while an operation waits for the lock on another. It returns the late part.
func (t *teller) dawdle(late account, delay millis) *part {
	w, others := t.w, t.apartFrom(late)
	locked := pick(w, others...)
	tx := t.transfer(locked, late)
	if third := pick(w, others...); t.locate(third) != t.locate(locked) && w.oneIn(3) {
		t.guard(tx, third)
	}
	t.shuffle(tx)
	p := tx.in(t.locate(late))
	p.delay, tx.ticket = delay, t.ticket()
	t.transact(t.sign(tx, delay+w.between(second/4, 2*second)), never, nil)
	t.later(w.between(50, twophase.Patience), func() {
		if w.oneIn(3) {
			t.scan(t.locate(locked), nil)
		} else {
			t.touch(locked, nil)
		}
	})
	return p
}

func (tx *transaction) hasDelayedPart() bool {
	return slices.ContainsFunc(tx.parts, func(p *part) bool { return p.delay != 0 })
}

// raceFence has a late part arrive about when its fence does.
func (t *teller) raceFence() {
	t.dawdle(pick(t.w, t.accounts...), twophase.Patience+t.w.between(0, second/2))
}

// provokeFence returns about when the keyspace of an account stores a fence, whose part comes later.
func (t *teller) provokeFence(a account) {
	w := t.w
	p := t.dawdle(a, w.between(second, 4*second))
	w.runUntil(pick(w, w.between(second/4, second), 2*second), func() bool { return p.barred || p.tx.cancelled })
}
