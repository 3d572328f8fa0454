package client

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/kv"
)

// Update runs a serializable read-modify-write, like etcd's STM. It calls do, and then commits the
// writes of tx in one transaction, provided that no key which tx has read has changed. Otherwise it
// calls do again when its turn has come, so do must have no other effects. When the deadline of ctx or else
// the client's timeout is near, it fails with [ErrConflict]. It never retries after an [Unknown] outcome.
//
// The reads of a call that is going to be repeated may be inconsistent with each other. If do returns an
// error or writes nothing, Update therefore first checks that its reads were all true at one moment.
// After an error from do or from a read, nothing is written.
//
// The keys that are read, and those that are written, are each limited by max-txn-ops, 128 by default.
func (c *Client) Update(ctx context.Context, do func(tx *Tx) error) error {
	return update(ctx, c, c, do)
}

// Update is [Client.Update] for keys with any routes. If they have several, the rules of
// [Client.Transact] apply.
func (t *Table) Update(ctx context.Context, do func(tx *Tx) error) error {
	return update(ctx, t.home, t, do)
}

// txStore is a Client or a Table.
type txStore interface {
	GetAll(ctx context.Context, keys [][]byte, o GetOptions) []GetResult
	// tryTxn is Txn, except that it may fail with kv.CodeConflict.
	tryTxn(ctx context.Context, op kv.Txn, turns *turns) (kv.Result, error)
	Part(op kv.Txn) Part
}

func (c *Client) tryTxn(ctx context.Context, op kv.Txn, turns *turns) (kv.Result, error) {
	return turns.execute(ctx, c, op)
}

func (t *Table) tryTxn(ctx context.Context, op kv.Txn, turns *turns) (kv.Result, error) {
	route, spans := t.layout.routeOf(op)
	if spans != nil {
		return transaction{parts: []Part{t.Part(op)}, spans: spans, yields: true, turns: turns}.result(ctx)
	}
	result, err := turns.execute(ctx, t.route(route), op)
	return result, t.explain(ctx, err)
}

// Tx collects the reads and writes of one call of the function given to [Client.Update].
// It is not safe for concurrent use, and is valid only during that call.
type Tx struct {
	ctx     context.Context
	store   txStore
	turns   *turns
	reads   map[string]kv.KV // the zero KV for a missing key
	writes  map[string]kv.KV // the zero KV for a delete
	err     error            // of the first read that failed
	refused bool             // its transaction failed with kv.CodeConflict
}

func update(ctx context.Context, c *Client, store txStore, do func(tx *Tx) error) error {
	retry := newBackoff(ctx, c)
	turns := newTurns(c, retry)
	defer turns.end(ctx)
	var shares []*share // of the last call of do, if that wrote
	for refused := 0; ; {
		if !turns.awaitKeyspaces(ctx, shares) {
			return turns.explain(noTurn())
		}
		tx := &Tx{ctx: ctx, store: store, turns: turns, reads: map[string]kv.KV{}, writes: map[string]kv.KV{}}
		verdict := do(tx)
		if tx.err != nil {
			return cmp.Or(verdict, tx.err)
		}
		finish := tx.validate
		shares = nil
		if verdict == nil && len(tx.writes) > 0 {
			op := tx.asTxn()
			shares, finish = sharesOf(store.Part(op)), func() (bool, error) { return tx.send(op) }
			if turns.awaitCallers(ctx, shares) {
				continue // they have probably changed what it has read
			}
		}
		if held, err := finish(); err != nil {
			return err
		} else if held {
			turns.noteHot(shares)
			return verdict
		}
		if tx.refused {
			refused++
		} else {
			turns.lose(shares)
		}
		wait := retry.wait
		if shares != nil && turns.replaceBackoff() {
			wait = retry.retryAfter
		} else if len(shares) == 1 && !tx.refused {
			wait = retry.waitAging
		}
		if !wait(ctx, 0) {
			return turns.explain(updateGaveUp(retry.attempts, refused))
		}
	}
}

// sharesOf returns what flat parts do in each keyspace, or nil if they are going to be refused.
func sharesOf(parts ...Part) []*share {
	p, err := newPlan(transaction{parts: parts})
	if err != nil {
		return nil
	}
	return p.shares
}

// updateGaveUp explains failed attempts. Those that were not refused had read keys that then changed.
func updateGaveUp(attempts, refused int) error {
	if refused == 0 {
		return tableError(ErrConflict, "try again, with a longer timeout or fewer callers on the same keys",
			"the update did nothing, because others were changing its keys during each of %d attempts", attempts)
	}
	if refused < attempts {
		return tableError(ErrConflict, "try again, with a longer timeout or fewer callers on the same keys",
			"the update did nothing, because others were changing its keys during %d of %d attempts, and the rest met another transaction, or a snapshot, split or backup", attempts-refused, attempts)
	}
	return tableError(ErrConflict, "try again with a longer timeout; `tagma doctor` reports locks that are stuck",
		"the update did nothing, because each of %d attempts met another transaction, or a snapshot, split or backup", attempts)
}

// Get returns a key's value as of its first read by tx, or what tx has since written to it.
// ok is false if the key does not exist.
func (tx *Tx) Get(key []byte) (value []byte, ok bool, err error) {
	pairs, err := tx.GetAll(key)
	if err != nil {
		return nil, false, err
	}
	return pairs[0].Value, pairs[0].Key != nil, nil
}

// GetAll is Get for several keys, which it reads together. It returns a pair for each key, in
// their order. A missing key has the zero KV, and one that tx has put has only Key and Value.
func (tx *Tx) GetAll(keys ...[]byte) ([]kv.KV, error) {
	var unread []string
	for _, key := range keys {
		if _, known := tx.known(key); !known {
			unread = append(unread, string(key))
		}
	}
	slices.Sort(unread)
	if err := tx.readInTurn(slices.Compact(unread)); err != nil {
		tx.err = cmp.Or(tx.err, err)
		return nil, err
	}
	pairs := make([]kv.KV, len(keys))
	for i, key := range keys {
		pairs[i], _ = tx.known(key)
	}
	return detach(pairs), nil
}

// readInTurn takes the turns for hot keys before it reads. It tries the other keys first, so that
// nobody waits behind it for a lost group.
func (tx *Tx) readInTurn(keys []string) error {
	var cold, hot []string
	in := tx.store.Part(kv.Txn{})
	for _, key := range keys {
		if tx.turns.isHot(&in, key) {
			hot = append(hot, key)
		} else {
			cold = append(cold, key)
		}
	}
	if err := tx.read(cold); err != nil || len(hot) == 0 {
		return err
	}
	if len(cold) > 0 { // it will probably write those too
		tx.turns.barReaders(tx.ctx, sharesOfPuts(in, cold))
	}
	if !tx.turns.awaitHot(tx.ctx, in, hot) {
		return noTurn()
	}
	return tx.read(keys)
}

func (tx *Tx) read(keys []string) error {
	found, err := tx.fetch(keys)
	for i, pair := range found {
		tx.reads[keys[i]] = pair
	}
	return err
}

// Put sets a key when tx commits. It copies its arguments.
func (tx *Tx) Put(key, value []byte) {
	tx.writes[string(key)] = kv.KV{Key: append([]byte{}, key...), Value: bytes.Clone(value)}
}

// Delete removes a key when tx commits.
func (tx *Tx) Delete(key []byte) { tx.writes[string(key)] = kv.KV{} }

func (tx *Tx) known(key []byte) (pair kv.KV, ok bool) {
	if pair, ok = tx.writes[string(key)]; !ok {
		pair, ok = tx.reads[string(key)]
	}
	return pair, ok
}

// fetch reads the present pairs of some keys.
func (tx *Tx) fetch(names []string) ([]kv.KV, error) {
	keys, pairs := make([][]byte, len(names)), make([]kv.KV, len(names))
	for i, name := range names {
		keys[i] = []byte(name)
	}
	for i, found := range tx.store.GetAll(tx.ctx, keys, GetOptions{}) {
		if found.Err != nil {
			return nil, found.Err
		}
		pairs[i] = found.KV
	}
	return pairs, nil
}

// asTxn returns the transaction that writes if the reads still hold.
func (tx *Tx) asTxn() (op kv.Txn) {
	for _, key := range slices.Sorted(maps.Keys(tx.reads)) {
		op.Compares = append(op.Compares, kv.ModIs([]byte(key), tx.reads[key].Mod))
	}
	for _, key := range slices.Sorted(maps.Keys(tx.writes)) {
		if pair := tx.writes[key]; pair.Key != nil {
			op.Then = append(op.Then, kv.Put{Key: pair.Key, Value: pair.Value})
		} else {
			op.Then = append(op.Then, kv.DeleteRange{Interval: kv.Key([]byte(key))})
		}
	}
	return op
}

// send reports whether a transaction has run its Then. After a conflict it has not, and the next
// attempt's reads wait for the transaction that was in the way.
func (tx *Tx) send(op kv.Txn) (succeeded bool, _ error) {
	result, err := tx.store.tryTxn(tx.ctx, op, tx.turns)
	if errors.Is(err, kv.CodeConflict) {
		tx.refused = !errors.Is(err, errStale)
		return false, nil
	} else if errors.Is(err, ErrIncomplete) { // only the counts of deleted keys are missing
		err = nil
	}
	reply, _, err := replyOf[kv.TxnReply](result, err)
	return reply.Succeeded, err
}

// validate reports whether all reads were true at one moment. A pair that has the same revision at a
// second read has not changed in between, which takes no lock to find out. A missing key may have come
// and gone, so one transaction checks all of those, between the two reads of the others.
func (tx *Tx) validate() (bool, error) {
	if len(tx.reads) <= 1 {
		return true, nil
	}
	var present []string
	var absent kv.Txn
	for key, pair := range tx.reads {
		if pair.Key != nil {
			present = append(present, key)
		} else {
			absent.Compares = append(absent.Compares, kv.Absent([]byte(key)))
		}
	}
	if len(absent.Compares) > 0 {
		if held, err := tx.send(absent); !held {
			return false, err
		}
	}
	again, err := tx.fetch(present)
	return slices.EqualFunc(present, again, func(key string, pair kv.KV) bool { return tx.reads[key].Mod == pair.Mod }), err
}
