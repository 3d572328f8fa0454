package client

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/tagma-db/tagma/kv"
)

const (
	barAfter  = 500 * time.Millisecond // the age from which a waiting call bars readers
	barPeriod = renewPeriod / 2        // between its requests, which also end abandoned locks
)

// barReaders precedes a wait. If the call lasts long, it keeps users who may only read from the keys
// that it writes, in all keyspaces at once. Their delays then overlap instead of adding up.
func (t *turns) barReaders(ctx context.Context, shares []*share) {
	for _, s := range shares {
		if s.c.as.user == "" { // without users, everybody who can lock may write
			continue
		}
		op := kv.Queue{Ticket: t.number, Writes: t.request(s).Writes, Bar: true}
		slices.SortFunc(op.Writes, bytes.Compare)
		if id := (callerKey{s.keyspace(), string(op.Encode())}); len(op.Writes) > 0 && !slices.Contains(t.bars, id) {
			t.bars = append(t.bars, id)
			go t.keepBar(ctx, s.c, op)
		}
	}
}

// keepBar repeats a request until the call ends.
func (t *turns) keepBar(ctx context.Context, c *Client, op kv.Queue) {
	for delay := barAfter - time.Since(t.began); ; delay = barPeriod {
		select {
		case <-t.ended:
			return
		case <-time.After(delay):
		}
		if _, err := c.queue(ctx, op); err != nil {
			return // the call only waits longer
		}
	}
}
