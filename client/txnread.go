package client

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/internal/state/readtxn"
	"github.com/tagma-db/tagma/kv"
)

// errKeysChange ends the attempts of a transaction to read without locks.
var errKeysChange = errors.New("the transaction's keys keep changing")

func (x transaction) onlyReads() bool {
	return !slices.ContainsFunc(x.parts, func(p Part) bool { return !kv.ReadOnly(p.op) })
}

// read runs a transaction that only reads. It takes locks only if its keys keep changing.
// A read-only client key may take none, and keeps trying without them.
func (x transaction) read(ctx context.Context, retry *backoff) ([]kv.TxnReply, error) {
	optimistic := x
	optimistic.unlocked = true
	for {
		replies, err := optimistic.repeat(ctx, retry)
		if !errors.Is(err, errKeysChange) {
			return replies, err
		}
		retry.began = time.Now() // the time so far says nothing about how long others hold their locks
		if replies, err = x.repeat(ctx, retry); !errors.Is(err, ErrDenied) {
			return replies, err
		}
		if !retry.wait(ctx, 0) {
			return nil, tableError(ErrConflict, "try again with a longer timeout, or use a client key that may write",
				"%v, and a read-only client key may not lock them", errKeysChange)
		}
	}
}

// tryUnlocked is try without locks.
func (p *plan) tryUnlocked(ctx context.Context, end time.Time) ([]kv.TxnReply, error) {
	ctx, stop := context.WithDeadline(ctx, end)
	defer stop()
	var parts []kv.Txn
	for _, s := range p.shares {
		if err := s.c.txns.check(ctx, s.c, s.c.part.wrap(kv.ReadPart{Part: s.op}).Encode()); err != nil {
			return nil, err
		}
		parts = append(parts, s.op)
	}
	for reader := readtxn.New(parts); ; {
		results, err := p.readRound(ctx, reader)
		if err != nil {
			return nil, err
		}
		switch reader.Step(results) {
		case readtxn.Done:
			return p.assemble(reader.Result()), nil
		case readtxn.Lock:
			return nil, errKeysChange
		}
	}
}

// readRound sends a reader's next operations concurrently. After an error it still waits for the
// others, because a read that is abandoned leaves its keys reserved.
func (p *plan) readRound(ctx context.Context, reader *readtxn.Reader) ([]kv.Result, error) {
	results, errs := make([]kv.Result, len(p.shares)), make([]error, len(p.shares))
	var reading sync.WaitGroup
	for i, s := range p.shares {
		reading.Go(func() {
			op := reader.Op(i)
			results[i], errs[i] = s.c.readLightly(ctx, op, &conn.Call{Read: true, Exact: op.Since == 0, Short: op.Since != 0, FanOut: i > 0})
			if errs[i] != nil {
				errs[i] = (&attemptPart{share: s, err: errs[i]}).refusal(ctx, false)
			}
		})
	}
	reading.Wait()
	return results, cmp.Or(errs...)
}
