package main

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

// The size of a history of transactions. It cannot be checked key by key.
const (
	txnKeys    = 4
	txnCallers = 4
	txnOps     = 16 // of one caller
)

// txnValues has a value for each key of a history. The empty one stands for none.
type txnValues [txnKeys]string

// txnStep is an operation on some keys, and what the client was told. It reads Reads, and then
// puts Put if all of Expect holds. A step on one key without Expect is a plain get or put.
type txnStep struct {
	Expect, Put txnValues
	Reads       [txnKeys]bool

	Found     txnValues
	Succeeded bool
	Unknown   string `json:",omitempty"` // why the outcome is not known; then Found and Succeeded say nothing
}

// serial is the sequential model of all keys together. A history that is linearizable by it is
// strictly serializable.
var serial = porcupine.Model{
	Init: func() any { return txnValues{} },
	Step: func(state, input, _ any) (bool, any) {
		s, now := input.(txnStep), state.(txnValues)
		next, holds, found := now, true, txnValues{}
		for k, value := range now {
			holds = holds && (s.Expect[k] == "" || s.Expect[k] == value)
			if next[k] = cmp.Or(s.Put[k], value); s.Reads[k] {
				found[k] = value
			}
		}
		if !holds {
			next = now
		}
		return s.Unknown != "" || s.Succeeded == holds && s.Found == found, next
	},
	DescribeOperation: func(input, _ any) string { return fmt.Sprintf("%+v", input) },
}

// randomTxnStep returns a step that puts a unique value, and may expect what its caller last knew.
func randomTxnStep(value string, known txnValues) (s txnStep) {
	order := rand.Perm(txnKeys)
	several := order[:2+rand.IntN(txnKeys-1)]
	switch kind := rand.IntN(8); kind {
	case 0, 1:
		s.Reads[order[0]] = true
	case 2:
		s.Put[order[0]] = value
	case 3:
		for _, k := range several {
			s.Reads[k] = true
		}
	case 4: // it would show write skew
		s.Expect[order[0]], s.Reads[order[0]], s.Put[order[1]] = known[order[0]], true, value
	default:
		for _, k := range several {
			s.Put[k], s.Reads[k] = value, kind > 5
		}
		if kind == 7 {
			s.Expect[order[0]] = known[order[0]]
		}
	}
	return s
}

// do has the step carried out, and notes the answer.
func (s *txnStep) do(ctx context.Context, t *client.Table, keys [txnKeys][]byte) error {
	var op kv.Txn
	var read []int
	var puts []kv.Op
	for k, key := range keys {
		if s.Expect[k] != "" {
			op.Compares = append(op.Compares, kv.ValueIs(key, []byte(s.Expect[k])))
		}
		if s.Reads[k] {
			read, op.Else = append(read, k), append(op.Else, kv.Range{Interval: kv.Key(key)})
		}
		if s.Put[k] != "" {
			puts = append(puts, kv.Put{Key: key, Value: []byte(s.Put[k])})
		}
	}
	op.Then = slices.Concat(op.Else, puts)
	var reply kv.TxnReply
	var err error
	if len(op.Then) == 1 && op.Compares == nil {
		var result kv.Result
		result, err = t.Execute(ctx, op.Then[0])
		reply = kv.TxnReply{Succeeded: true, Replies: []kv.Reply{result.Reply}}
	} else {
		reply, _, err = t.Txn(ctx, op)
	}
	if err != nil {
		return err
	}
	s.Succeeded = reply.Succeeded
	for i, k := range read {
		for _, pair := range reply.Replies[i].(kv.RangeReply).KVs {
			s.Found[k] = string(pair.Value)
		}
	}
	return nil
}

// learn updates what a caller knows.
func (s *txnStep) learn(known *txnValues) {
	for k := range known {
		if known[k] = cmp.Or(s.Found[k], known[k]); s.Succeeded {
			known[k] = cmp.Or(s.Put[k], known[k])
		}
	}
}

// writesAcross reports whether the step is known to have written in two of the keys' groups.
func (s *txnStep) writesAcross(groups [txnKeys]uint64) bool {
	written := map[uint64]bool{}
	for k, value := range s.Put {
		if value != "" {
			written[groups[k]] = true
		}
	}
	return s.Succeeded && len(written) > 1
}

// keysApart returns new keys with a prefix. If it can, it takes each from another group than the one before.
func (c bankClient) keysApart(prefix string, keys [][]byte) {
	for k := range keys {
		for try := range 64 {
			if keys[k] = fmt.Appendf(nil, "%s/%d.%d", prefix, k, try); k == 0 || c.groupOf(keys[k]) != c.groupOf(keys[k-1]) {
				break
			}
		}
	}
}

// recordTxns runs one history until it is full or calling ends. It counts the commits across groups.
func recordTxns(ctx, calling context.Context, c bankClient, number int) (h *history, across int) {
	h = &history{number: number, began: time.Now()}
	var keys [txnKeys][]byte
	c.keysApart(fmt.Sprint("history/", number), keys[:])
	var callers sync.WaitGroup
	for caller := range txnCallers {
		callers.Go(func() {
			var known txnValues
			for n := 0; n < txnOps && sleep(calling, rand.N(50*time.Millisecond)); n++ {
				s, called := randomTxnStep(fmt.Sprintf("%d.%d", caller, n), known), time.Since(h.began)
				err := s.do(ctx, c.table, keys)
				returned := int64(time.Since(h.began))
				if err != nil && (!client.Unknown(err) || s.Put == txnValues{}) {
					continue // it has changed nothing, and nobody may ever see its value
				} else if err != nil {
					s.Unknown, returned = err.Error(), math.MaxInt64
				}
				s.learn(&known)
				var groups [txnKeys]uint64
				for k, key := range keys {
					groups[k] = c.groupOf(key)
				}
				h.mu.Lock()
				if h.ops = append(h.ops, porcupine.Operation{ClientId: caller, Input: s, Call: int64(called), Return: returned}); s.writesAcross(groups) {
					across++
				}
				h.mu.Unlock()
			}
		})
	}
	callers.Wait()
	return h, across
}
