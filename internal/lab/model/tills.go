package model

import (
	"context"
	"fmt"
	"math/rand/v2"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

// tills is the number of keys that pay only each other, so that they add up to 0. An empty till has no key.
const tills = 6

func tillKey(n int) []byte { return fmt.Append(nil, MoneyPrefix, "till/", n) }

// PayTill moves one unit between the first till, which is thus a hot key, and another.
func PayTill(ctx context.Context, t *client.Table) error {
	keys, amount := [][]byte{tillKey(0), tillKey(1 + rand.IntN(tills-1))}, 2*rand.Int64N(2)-1
	return t.Update(ctx, func(tx *client.Tx) error {
		pairs, err := tx.GetAll(keys...)
		if err != nil {
			return err
		}
		for i, change := range []int64{-amount, amount} {
			balance, _ := decodeAmount(pairs[i]) // 0 for a missing key
			if balance+change == 0 {
				tx.Delete(keys[i])
			} else {
				tx.Put(keys[i], EncodeAmount(balance+change))
			}
		}
		return nil
	})
}

// ReadTills returns the total of the tills. Its transaction only reads, and also names one of the accounts.
func ReadTills(ctx context.Context, t *client.Table, accounts int) (int64, error) {
	op := kv.Txn{Then: []kv.Op{kv.Range{Interval: kv.Key(accountKey(rand.IntN(accounts)))}}}
	for n := range tills {
		op.Then = append(op.Then, kv.Range{Interval: kv.Key(tillKey(n))})
	}
	reply, _, err := t.Txn(ctx, op)
	if err != nil {
		return 0, err
	}
	var books Books
	for _, till := range reply.Replies[1:] {
		for _, pair := range till.(kv.RangeReply).KVs {
			books.Add(pair)
		}
	}
	return books.total, books.corrupt
}

// AnyMoneyKey returns the key of the hot till or of a random account, with equal probability.
func AnyMoneyKey(accounts int) []byte {
	if rand.IntN(2) == 0 {
		return tillKey(0)
	}
	return accountKey(rand.IntN(accounts))
}
