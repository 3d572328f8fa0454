package exec

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/twophase"
)

// slotClients implements twophase.Clients for one slot.
//
// With protocol.ChargedWork the allowances are rows, and decide results. Before that, each replica
// keeps them in memory, where they only decide which requests it takes; see package local.
type slotClients struct {
	c    *controlled
	t    *tracked
	used []*usedAllowance // in the order of their first use; at most one for each part of the slot
}

type usedAllowance struct {
	twophase.Allowance
	client auth.PublicKey
}

func allowanceKey(client auth.PublicKey) []byte { return append([]byte{rowAllowance}, client[:]...) }

// readAllowance returns a copy of a key's allowance at a time of the clocks.
func (x *Executor) readAllowance(t *tracked, client auth.PublicKey, now int64) (a twophase.Allowance) {
	raw := x.state.derived.allowances[client]
	if t.has(protocol.ChargedWork) {
		raw, _ = t.groupSessions().Get(allowanceKey(client))
	}
	if len(raw) > 0 {
		codec.MustDecode(raw, &a)
	}
	a.Advance(now)
	return a
}

// Allowance returns what a key has left for the parts of transactions, at a time of the clocks.
func (x *Executor) Allowance(client auth.PublicKey, now int64) twophase.Allowance {
	return x.readAllowance(x.track(), client, now)
}

// Allowance implements twophase.Clients.
func (s *slotClients) Allowance(client [32]byte) *twophase.Allowance {
	at := slices.IndexFunc(s.used, func(u *usedAllowance) bool { return u.client == client })
	if at < 0 { // only requests start and end parts, so the batch has a time
		at, s.used = len(s.used), append(s.used, &usedAllowance{s.c.x.readAllowance(s.t, client, s.t.present), client})
	}
	return &s.used[at].Allowance
}

// save follows the last change to a part in a committed slot.
func (s *slotClients) save() {
	d := &s.c.x.state.derived
	for _, u := range s.used {
		switch stored, full := s.t.has(protocol.ChargedWork), u.Free() == twophase.MaxLinks; {
		case stored && full:
			s.t.groupSessions().Delete(allowanceKey(u.client))
		case stored:
			s.t.groupSessions().Set(allowanceKey(u.client), codec.Encode(u))
		case full:
			delete(d.allowances, u.client)
		case d.allowances == nil:
			d.allowances = map[auth.PublicKey][]byte{u.client: codec.Encode(u)}
		default:
			d.allowances[u.client] = codec.Encode(u)
		}
	}
}

// MayWrite implements twophase.Clients.
func (s *slotClients) MayWrite(client [32]byte, keyspace string) bool {
	return s.c.state.Policy.Client(client).May([]byte(keyspace), directory.Create)
}

// Bill implements twophase.Clients.
func (s *slotClients) Bill(client [32]byte, units int) {
	s.t.report.deferred(DeferredWork{Client: client, Cost: units})
}

// Measure implements twophase.Clients.
func (s *slotClients) Measure(work func()) (units int) {
	before := s.t.cost
	work()
	s.t.uncharged += s.t.cost - before
	return s.t.cost - before
}
