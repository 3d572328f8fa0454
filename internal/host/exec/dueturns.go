package exec

import (
	"bytes"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/machine"
)

// maxDueCost ends a slot's work on what is due, with protocol.ChargedWork. Requests then wait about
// as long for it as for one request with a long scan.
const maxDueCost = maxExtraWork

// duePass lets the keyspaces in which something is due take turns.
//
// A keyspace with a large delete stays at the head of the due index until it has finished. If each
// slot began at the head, one client with mostDue such keyspaces would keep the leases of all others
// from expiring. So a slot that cannot serve all keyspaces stores where it has stopped, and the next
// goes on from there. A pass covers only what was due when it began, so it ends.
//
// For example, beside 100 large deletes a lease expires within two steps of each, however large they are.
type duePass struct {
	until int64  // by the time of the index
	last  string // the key of the entry that was served last; empty at the start
}

func (p *duePass) Code(c *codec.Coder) {
	codec.Numbers(c, &p.until)
	c.String(&p.last, maxRowKey)
}

// nextEntries returns the keys of the entries that a pass serves next: one more than mostDue at most.
func (x *Executor) nextEntries(t *tracked, p duePass) (keys [][]byte) {
	from := []byte{rowDueAt}
	if p.last != "" {
		from = append([]byte(p.last), 0)
	}
	t.scope(nil, partMachine).Scan(from, indexKey(rowDueAt, p.until+1, nil), func(key, _ []byte) bool {
		if _, served := x.authority().serves(key[indexHead:]); served {
			keys = append(keys, bytes.Clone(key))
		}
		return len(keys) <= mostDue
	})
	return keys
}

// expireInTurns takes one step in each of the next keyspaces of a pass, and returns them.
func (x *Executor) expireInTurns(t *tracked, m machine.Timed, now int64) (served [][]byte) {
	var pass duePass
	var entries [][]byte
	raw, resumed := t.groupSessions().Get([]byte{rowDuePass})
	if resumed {
		codec.MustDecode(raw, &pass)
		entries = x.nextEntries(t, pass)
	}
	if len(entries) == 0 {
		pass = duePass{until: now}
		entries = x.nextEntries(t, pass)
	}
	limit := t.cost + maxDueCost
	for _, key := range entries {
		if len(served) == mostDue || t.cost > limit || t.spent() {
			t.groupSessions().Set([]byte{rowDuePass}, codec.Encode(&pass))
			t.report.Due.GoesOn = true
			return served
		}
		served, pass.last = append(served, key[indexHead:]), string(key)
		x.expireIn(t, m, served[len(served)-1:])
	}
	if resumed {
		t.groupSessions().Delete([]byte{rowDuePass})
	}
	return served
}
