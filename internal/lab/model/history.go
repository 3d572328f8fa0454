package model

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/kv"
)

// The size of a history of transactions. It cannot be checked key by key.
const (
	TxnKeys    = 4
	txnCallers = 4
	txnOps     = 16 // of one caller
)

// TxnValues has a value for each key of a history. The empty one stands for none.
type TxnValues [TxnKeys]string

// TxnStep is an operation on some keys, and what the client was told. It reads Reads, and then
// puts Put if all of Expect holds. A step on one key without Expect is a plain get or put.
type TxnStep struct {
	Expect, Put TxnValues
	Reads       [TxnKeys]bool

	Found     TxnValues
	Succeeded bool
	Unknown   string `json:",omitempty"` // why the outcome is not known; then Found and Succeeded say nothing
}

// Serial is the sequential model of all keys together. A history that is linearizable by it is
// strictly serializable.
var Serial = porcupine.Model{
	Init: func() any { return TxnValues{} },
	Step: func(state, input, _ any) (bool, any) {
		s, now := input.(TxnStep), state.(TxnValues)
		next, holds, found := now, true, TxnValues{}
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
func randomTxnStep(value string, known TxnValues) (s TxnStep) {
	order := rand.Perm(TxnKeys)
	several := order[:2+rand.IntN(TxnKeys-1)]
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
func (s *TxnStep) do(ctx context.Context, t *client.Table, keys [TxnKeys][]byte) error {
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
func (s *TxnStep) learn(known *TxnValues) {
	for k := range known {
		if known[k] = cmp.Or(s.Found[k], known[k]); s.Succeeded {
			known[k] = cmp.Or(s.Put[k], known[k])
		}
	}
}

// WritesAcross reports whether the step is known to have written in two of the keys' groups.
func (s *TxnStep) WritesAcross(groups [TxnKeys]uint64) bool {
	written := map[uint64]bool{}
	for k, value := range s.Put {
		if value != "" {
			written[groups[k]] = true
		}
	}
	return s.Succeeded && len(written) > 1
}

// RecordTxns runs random steps on unused keys until the history is full or calling ends. Each caller
// waits for up to pause before a step. It calls recorded for one step of the history at a time.
func RecordTxns(ctx, calling context.Context, t *client.Table, keys [TxnKeys][]byte, pause time.Duration, recorded func(TxnStep)) (history []porcupine.Operation) {
	var mu sync.Mutex
	var callers sync.WaitGroup
	for caller := range txnCallers {
		callers.Go(func() {
			var known TxnValues
			for n := 0; n < txnOps && async.Sleep(calling, rand.N(pause)); n++ {
				s, called := randomTxnStep(fmt.Sprintf("%d.%d", caller, n), known), Now()
				err := s.do(ctx, t, keys)
				returned := Now()
				if err != nil && (!client.Unknown(err) || s.Put == TxnValues{}) {
					continue // it has changed nothing, and nobody may ever see its value
				} else if err != nil {
					s.Unknown, returned = err.Error(), never
				}
				s.learn(&known)
				mu.Lock()
				history = append(history, porcupine.Operation{ClientId: caller, Input: s, Call: int64(called), Return: int64(returned)})
				recorded(s)
				mu.Unlock()
			}
		})
	}
	callers.Wait()
	return history
}
