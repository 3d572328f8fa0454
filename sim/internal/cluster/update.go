package cluster

import (
	"bytes"
	"slices"

	"github.com/tagma-db/tagma/kv"
)

const (
	queuePause = 100 // ms between two requests for a turn
	queuePolls = 30  // after which an update prepares without its turn
)

// ticket returns one for a new transaction.
func (t *teller) ticket() uint64 { return t.w.random.Uint64() | 1 }

// update is a transfer that is tried until it commits, as by Update of package client. Its parts
// must hold, and after a refusal it waits for its turn in each keyspace.
type update struct {
	by       *teller
	from, to account
	ticket   uint64
	attempts int // that are left
	queued   bool
	then     func(committed bool)
}

func (t *teller) update(from, to account, attempts int, then func(committed bool)) {
	u := &update{by: t, from: from, to: to, ticket: t.ticket(), attempts: attempts, then: then}
	u.attempt()
}

func (u *update) attempt() {
	t := u.by
	tx := t.transfer(u.from, u.to)
	tx.ticket, tx.mustHold = u.ticket, u.ticket != 0
	u.attempts--
	t.transact(t.sign(tx, 2*second), 5*second, func() {
		switch done := tx.possible == committedThen; {
		case done || u.attempts == 0: // any places are left to expire
			if done && u.queued {
				t.w.Coverage["commits after a turn"]++
			}
			u.then(done)
		case u.ticket == 0:
			t.later(t.w.between(1, queuePause), u.attempt)
		default:
			accounts := []account{u.from, u.to}
			slices.SortFunc(accounts, func(a, b account) int { return bytes.Compare(t.locate(a).name, t.locate(b).name) })
			u.awaitTurns(accounts, queuePolls)
		}
	})
}

func (u *update) awaitTurns(accounts []account, polls int) {
	if len(accounts) == 0 || polls == 0 {
		u.queued = len(accounts) == 0
		u.attempt()
		return
	}
	t, a := u.by, accounts[0]
	t.send(t.locate(a), kv.Queue{Ticket: u.ticket, Writes: [][]byte{a.key}}, func(r kv.Result) {
		switch reply, ok := r.Reply.(kv.QueueReply); {
		case !ok:
			u.awaitTurns(accounts, 0)
		case reply.Turn:
			u.awaitTurns(accounts[1:], polls)
		default:
			t.later(queuePause, func() { u.awaitTurns(accounts, polls-1) })
		}
	})
}

// contend runs two or three updates of one account at once.
func (t *teller) contend(then func()) {
	hot, running := pick(t.w, t.accounts...), pick(t.w, 2, 2, 3)
	for range running {
		t.later(t.w.between(1, 80), func() {
			t.update(hot, pick(t.w, t.apartFrom(hot)...), 2, func(bool) {
				if running--; running == 0 {
					t.later(0, then)
				}
			})
		})
	}
}
