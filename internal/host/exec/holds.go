package exec

import (
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// answerHold executes a control.HoldParts, and returns nil for anything else.
func (c *controlled) answerHold(t *tracked, principal auth.PublicKey, raw []byte) []byte {
	if _, tag := control.PeekOp(raw); tag != control.TagHoldParts || !t.has(protocol.Transactions) {
		return nil
	}
	op, err := control.DecodeOp(c.x.epoch.Config.Group, raw)
	if err != nil {
		return nil
	}
	r := control.Held{Result: control.Result{Slot: t.env.Seq}}
	if err := c.state.HoldParts(t.env, principal, op.(*control.HoldParts)); err != nil {
		r.Refusal = err.Error()
		return codec.Encode(&r)
	}
	for _, u := range t.usages {
		if u.ledger != nil {
			u.ledger.Held = t.commits.held(u)
		}
	}
	t.commits.noteParts()
	r.LastPart, r.Move = c.state.LastPart(), c.state.Status.Move
	c.findLock(t, &r)
	if t.has(protocol.StagedRestores) && c.nextEnlisted(t, nil) != nil {
		r.Locked = true
	}
	// The index gets this slot's locks at its end, and hides those of keyspaces that are between two groups.
	r.Locked = r.Locked || r.LastPart == r.Slot || c.state.Status.Phase != directory.Clean
	return codec.Encode(&r)
}

// findLock looks for a lock that the group had when the slot began. If the slot has no room to
// look everywhere, it assumes one.
func (c *controlled) findLock(t *tracked, r *control.Held) {
	for l := c.x.NextOpenLedger(""); l != nil; l = c.x.NextOpenLedger(l.Keyspace) {
		t.cost += 2 * seekCost
		if r.Locked = l.Locked() || t.spent(); !r.Locked {
			continue
		}
		for p := range l.Pending {
			if p.Locked {
				r.Keyspace, r.Awaited = l.Keyspace, p.Notices[0].To
			}
			if t.cost += seekCost; p.Locked || t.spent() {
				break
			}
		}
		return
	}
}

// held reports whether a split, a restore or a backup waits for a keyspace's locks to end.
func (s *commits) held(u *usage) bool {
	return u.draining || s.c.state.RefusesParts(s.t.env) || u.refusesParts(s.c.state)
}

// noteParts tells the control state if the slot has accepted a part so far. From that a backup
// knows whether its hold has lapsed.
func (s *commits) noteParts() {
	if s == nil {
		return
	}
	for _, u := range s.t.usages {
		if u.ledger != nil && u.ledger.Accepted() {
			s.c.state.NotePart(s.t.env)
			return
		}
	}
}
