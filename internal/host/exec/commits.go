package exec

import (
	"crypto/sha256"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/trail"
	"github.com/tagma-db/tagma/internal/state/twophase"
)

// maxNotices bounds those that wait for TakeNotices. Members repeat the others from the rows.
const maxNotices = 1 << 14

// commits is one slot's work on transactions across keyspaces
// (docs/internals/protocol/transactions.md). A nil one does nothing.
type commits struct {
	c       *controlled
	t       *tracked
	machine twophase.Machine
	clients slotClients

	sent        []twophase.Notice // by the slot's ledgers so far, in order
	rescheduled bool              // the index of ledgers has changed
}

func (c *controlled) beginCommits(t *tracked) *commits {
	if m, ok := c.x.Machine.(twophase.Machine); ok && t.has(protocol.Transactions) {
		return &commits{c: c, t: t, machine: m, clients: slotClients{c: c, t: t}}
	}
	return nil
}

// ledger is a keyspace's ledger during a slot.
type ledger struct {
	*twophase.Ledger
	indexed twophase.Agenda // as the index has it
	applied bool            // a part has committed in this slot
}

// ledger returns that of a keyspace which the slot uses. It is nil if that is empty, unless create.
func (s *commits) ledger(u *usage, create bool) *twophase.Ledger {
	switch {
	case u.ledger != nil:
		return u.ledger.Ledger
	case s == nil || !u.transacts && !create:
		return nil
	}
	e := s.c.ledgerEnv(s.t, u.name)
	if s.t.present != 0 { // the null batch has no time
		e.Present = s.t.present
	}
	e.Held, e.Counts, e.Clients = s.held(u), &s.c.x.transactions, &s.clients
	e.Send = func(n twophase.Notice) { s.sent = append(s.sent, n) }
	e.Apply = func(writes []byte, second int64) { s.apply(u, writes, second) }
	if s.t.trail != nil {
		e.Released = func(id twophase.ID, client [32]byte, o twophase.Outcome) {
			s.t.trail.Add(trail.Event{Kind: trail.Decision, Client: client, Keyspace: u.name, Op: id.Hash[:], Number: uint64(o)})
		}
	}
	l := twophase.Open(e)
	u.ledger = &ledger{Ledger: l, indexed: l.Agenda()}
	return l
}

// existing returns the ledger of a served keyspace, unless it is empty. It makes no row for a
// name that only a faulty member has heard of.
func (s *commits) existing(keyspace []byte) *twophase.Ledger {
	hash := sha256.Sum256(keyspace)
	if _, served := s.c.state.Serves(keyspace); !served {
		return nil
	}
	if _, loaded := s.t.findUsage(hash); !loaded && !s.t.readUsage(hash).transacts {
		return nil
	}
	return s.ledger(s.t.usageOf(hash), false)
}

// apply commits a part. Neither the quota nor the client's present rights can stop it [I20].
func (s *commits) apply(u *usage, writes []byte, second int64) {
	if u.deleting {
		return // see twophase.Ledger.Void
	}
	call := s.c.orderedCall(s.t, &message.Request{Keyspace: u.name})
	call.Op = writes
	s.c.x.callsIn(s.t, u.name).commitPart(s.machine, s.t.metered(u.name), call, second)
	if !u.ledger.applied {
		u.ledger.applied, s.t.alsoChanged = true, append(s.t.alsoChanged, u.name)
	}
}

// expire deletes the outcomes that are no longer needed. It precedes the slot's requests.
func (s *commits) expire() {
	if s == nil {
		return
	}
	x := s.c.x
	if next := x.state.derived.ledgersDue; next == 0 || next > x.state.Time {
		return
	}
	var due [][]byte
	for _, keyspace := range x.dueRows(s.t.scope(nil, partMachine), rowLedgerDue, x.state.Time) {
		if due = append(due, slices.Clone(keyspace)); len(due) == mostDue {
			break
		}
	}
	for _, keyspace := range due {
		if l := s.existing(keyspace); l != nil && !s.t.spent() {
			l.Expire()
		}
	}
}

// paused reports whether a snapshot has stopped a keyspace's writes, and with them its expiries.
func (s *commits) paused(keyspace []byte) bool {
	if s == nil {
		return false
	}
	l := s.existing(keyspace)
	return l != nil && l.Paused()
}

// afterPause puts off an entry of the due index that a pause holds back. The group would
// otherwise order empty slots until the pause ends.
func (s *commits) afterPause(keyspace []byte, at int64) int64 {
	if s == nil || at == 0 || at > s.c.indexTime() || !s.paused(keyspace) {
		return at
	}
	return s.c.indexTime() + s.existing(keyspace).PausedFor()
}

// witness executes a control.Notify. Members state again what the slot has no room for.
func (s *commits) witness(author auth.PublicKey, raw []byte) []byte {
	cfg := s.c.x.epoch.Config
	seat := twophase.Seat{Group: cfg.Group, Epoch: cfg.Epoch, Size: cfg.Size(), Index: slices.Index(cfg.Members, author)}
	if seat.Index < 0 {
		return nil
	}
	op, err := control.DecodeOp(cfg.Group, raw)
	if err != nil {
		return nil
	}
	list := op.(*control.Notify).List
	if slices.ContainsFunc(list, s.needsUpgrade) {
		return nil // the release of that version cannot decode it
	}
	var fences []twophase.Notice
	for _, n := range list {
		if !s.t.spent() && s.fences(n) {
			fences = append(fences, n)
		} else if l := s.existing([]byte(n.To)); l != nil && !s.t.spent() {
			l.Witness(n, seat)
		}
	}
	s.witnessFences(fences, seat)
	return nil
}

// needsUpgrade reports whether a notice belongs to a later protocol version than the group's.
func (s *commits) needsUpgrade(n twophase.Notice) bool {
	laterKind := n.Kind != n.Kind.Plain() && !s.t.has(protocol.FairLocks)
	laterField := n.Second != 0 && !s.t.has(protocol.KeyspaceTimes)
	return laterKind || laterField
}

// endSlot follows the slot's requests. It delivers the notices between the group's own keyspaces,
// which need neither messages nor witnesses, and leaves the others to the node.
func (s *commits) endSlot() {
	if s == nil {
		return
	}
	s.noteParts()
	x := s.c.x
	var fenced twophase.ID // a coordinator's notices about one transaction follow each other
	for i := 0; i < len(s.sent); i++ {
		n := s.sent[i]
		if n.Kind == twophase.Fence && n.ID == fenced && s.t.has(protocol.ChargedWork) {
			continue // one fence aborts the transaction
		}
		if _, local := s.c.state.Serves([]byte(n.To)); local && !s.t.spent() {
			if s.deliver(n) {
				fenced = n.ID
			}
		} else if len(x.notices) < maxNotices {
			x.notices = append(x.notices, n)
		}
	}
	s.sent = nil
	s.clients.save()
}

// deliver applies a notice within the group, and reports whether that has stored a fence.
func (s *commits) deliver(n twophase.Notice) (fenced bool) {
	if s.fences(n) {
		s.fence(n)
		return true
	}
	l := s.existing([]byte(n.To))
	if l == nil || l.Deliver(n) {
		return false // if the recipient prepares later, it sends a notice of its own, which is answered
	}
	if answer, ok := l.Answer(n); ok {
		s.sent = append(s.sent, answer)
	}
	return false
}

// saveLedger writes what a slot has changed in a keyspace's ledger, and its entries in the index.
func (t *tracked) saveLedger(u *usage) {
	u.ledger.Save()
	was, now, index := u.ledger.indexed, u.ledger.Agenda(), t.scope(nil, partMachine)
	u.transacts = now != twophase.Agenda{}
	if !u.transacts && was.Due != 0 && t.has(protocol.FairLocks) && t.unused(u) {
		u.discarded = true
	}
	update := func(key []byte, before, after bool) {
		if after && !before {
			index.Set(key, nil)
		} else if before && !after {
			index.Delete(key)
		}
	}
	update(indexKey(rowLedgerOpen, 0, u.name), was.Open, now.Open)
	if now.Open && !was.Open {
		t.commits.c.x.opened = true
	}
	if was.Due != now.Due {
		update(indexKey(rowLedgerDue, was.Due, u.name), was.Due != 0, false)
		update(indexKey(rowLedgerDue, now.Due, u.name), false, now.Due != 0)
		t.commits.rescheduled = true
	}
}

// Ledger serves twophase.Of.
func (s *scoped) Ledger(create bool) *twophase.Ledger {
	if s.usage == nil {
		return nil
	}
	return s.t.commits.ledger(s.usage, create)
}

// Postpone serves a range delete of package kv that waits for its count. The client sends it again, as after a lock.
func (s *scoped) Postpone() { s.postponed = true }

// waited reports whether the last operation on metered rows has met a lock or was postponed, and has changed no key.
func (s *scoped) waited() bool {
	if s.postponed {
		s.postponed = false
		return true
	}
	if s.usage == nil || s.usage.ledger == nil || !s.usage.ledger.Waited() {
		return false
	}
	s.usage.ledger.Counts.Waits++
	return true
}

// preparedBytes is what the keyspace has promised to store beyond its rows.
func (s *scoped) preparedBytes() int64 {
	if l := s.Ledger(false); l != nil {
		return l.Bytes()
	}
	return 0
}
