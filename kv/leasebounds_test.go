package kv

import (
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/machine"
)

// A lease is over at its end, and an outage that begins then must not bring it back.
func TestLeaseEndsAtItsEndDespiteAnOutage(t *testing.T) {
	o := outage{start: 10_000, end: 20_000}
	if end := o.extend(lease{ttl: 5, end: o.start}); end != o.start {
		t.Errorf("an expired lease is extended to %d", end)
	}
	if end := o.extend(lease{ttl: 5, end: o.start + 1}); end <= o.end {
		t.Errorf("a living lease is extended only to %d", end)
	}
}

// A transaction must not pin a lease that the same slot expires.
func TestLeaseEndsAtItsEndForTransactions(t *testing.T) {
	rows, l := storage.NewMemRows(), lease{id: 7, ttl: 5, end: 10_000}
	l.write(rows, nil)
	for now, want := range map[int64]bool{l.end - 1: false, l.end: true} {
		s := newStore(rows, readHead(rows), machine.Call{Time: now, Protocol: protocol.Newest})
		if due, expires := s.isDue(l.id), len(s.dueLeases(false, now, 0)) > 0; due != want || expires != want {
			t.Errorf("at %d: due is %t, and expires is %t", now, due, expires)
		}
	}
}
