package host

import (
	"errors"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/state/storage"
)

type failing struct {
	*storage.MemRows
	bad bool
}

func (f *failing) Get(k []byte) ([]byte, bool) {
	if f.bad {
		return nil, false // as PebbleRows does after an error
	}
	return f.MemRows.Get(k)
}
func (f *failing) Err() error {
	if f.bad {
		return errors.New("read error")
	}
	return nil
}

// TestNoReplyFromRowsThatFailed: after a failed read nothing is answered.
func TestNoReplyFromRowsThatFailed(t *testing.T) {
	l := newLone(t)
	rows := &failing{MemRows: l.rows}
	h, err := Open(Options{Config: l.cfg, Signer: l.replica, Verifier: auth.Ed25519{}, Machine: counter{},
		Store: rows, Log: &l.log, Outbox: l, Sessions: l.limits, Allowed: func(k auth.PublicKey) bool { return true }},
		Recovery{Clean: false, Boot: 5, Next: uint64(len(l.log.records) + 1), Records: func(yield func([]byte) error) error {
			for _, r := range append([][]byte(nil), l.log.records...) {
				if err := yield(r); err != nil {
					return err
				}
			}
			return nil
		}})
	if err != nil {
		t.Fatal(err)
	}
	l.host = h
	l.round()
	l.done(l.request(1, 1, 0, "a"), "a")
	rows.bad = true
	l.replies = nil
	l.now++
	l.host.Begin(l.now, l.wall)
	l.host.Receive(Source{Replica: pbft.FromClient, Client: l.client.Public()}, l.request(1, 2, 0, "b"))
	l.host.End()
	l.host.NeedsSync()
	l.host.Synced(uint64(len(l.log.records))) // the round in which commits arrive
	for _, p := range l.replies {
		t.Fatalf("I5: after the store failed a reply left: %v, result %q, right is %q", p.Status, p.Result, "ab")
	}
}
