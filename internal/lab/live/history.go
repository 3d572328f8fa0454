package live

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/lab/testbed"
	"github.com/tagma-db/tagma/kv"
)

// The size of a history: the search for an order takes time exponential in what overlaps.
const (
	historyKeys    = 8
	historyCallers = 6
	historyOps     = 160             // of one caller
	searchTime     = 2 * time.Minute // beyond it a history is undecided
)

// Kinds of steps.
const (
	stepGet  = "get"
	stepPut  = "put"
	stepSwap = "swap" // if the value is Expect, put Value; else read
	stepDel  = "del"
)

// step is one operation of a history and what the client was told.
type step struct {
	Kind    string
	Key     int
	Value   string `json:",omitempty"` // put
	Expect  string `json:",omitempty"`
	Found   string `json:",omitempty"` // by get, and by a swap that failed; "" is absent
	Worked  bool   // a swap swapped, a delete found the key
	Unknown string `json:",omitempty"` // why the outcome is not known; then Found and Worked say nothing
}

// history is what some clients saw of a few keys that nobody else touches.
type history struct {
	number int
	began  time.Time

	mu  sync.Mutex
	ops []porcupine.Operation // at most historyCallers × historyOps
}

// record runs one history until it is full or ctx ends; each caller begins one operation a period.
func record(ctx context.Context, c *client.Client, number int, period time.Duration) *history {
	h := &history{number: number, began: time.Now()}
	var callers sync.WaitGroup
	for caller := range historyCallers {
		callers.Go(func() {
			pace := pace{period: period}
			last := make([]string, historyKeys) // what this caller last knew
			for n := 0; n < historyOps && pace.wait(ctx); n++ {
				s := step{Key: rand.IntN(historyKeys), Kind: []string{stepGet, stepGet, stepPut, stepPut, stepSwap, stepSwap, stepSwap, stepDel}[rand.IntN(8)]}
				if s.Kind == stepPut || s.Kind == stepSwap {
					s.Value = fmt.Sprintf("%d.%d.%d", number, caller, n)
				}
				if s.Kind == stepSwap {
					if s.Expect = last[s.Key]; s.Expect == "" {
						s.Kind = stepPut
					}
				}
				called := time.Since(h.began)
				err := s.do(ctx, c, fmt.Appendf(nil, "h%d/%d", number, s.Key))
				returned := int64(time.Since(h.began))
				switch {
				case err != nil && !client.Unknown(err):
					continue // definitely not done: nobody may ever see it
				case err != nil && s.Kind == stepGet:
					continue
				case err != nil:
					s.Unknown, returned = err.Error(), math.MaxInt64
				}
				last[s.Key] = s.after(last[s.Key])
				h.mu.Lock()
				h.ops = append(h.ops, porcupine.Operation{ClientId: caller, Input: s, Call: int64(called), Output: s, Return: returned})
				h.mu.Unlock()
			}
		})
	}
	callers.Wait()
	return h
}

// do has the step carried out and notes the answer.
func (s *step) do(ctx context.Context, c *client.Client, key []byte) error {
	switch s.Kind {
	case stepGet:
		pair, _, err := c.Get(ctx, key)
		s.Found = string(pair.Value)
		return err
	case stepPut:
		_, _, err := c.Put(ctx, kv.Put{Key: key, Value: []byte(s.Value)})
		return err
	case stepDel:
		reply, _, err := c.Delete(ctx, kv.DeleteRange{Interval: kv.Interval{Key: key}})
		s.Worked = reply.Deleted == 1
		return err
	}
	reply, _, err := c.Txn(ctx, kv.Txn{
		Compares: []kv.Compare{{Interval: kv.Interval{Key: key}, Target: kv.TargetValue, Relation: kv.Equal, Value: []byte(s.Expect)}},
		Then:     []kv.Op{kv.Put{Key: key, Value: []byte(s.Value)}},
		Else:     []kv.Op{kv.Range{Interval: kv.Interval{Key: key}}},
	})
	if err != nil {
		return err
	}
	if s.Worked = reply.Succeeded; !s.Worked {
		if found, ok := reply.Replies[0].(kv.RangeReply); ok && len(found.KVs) == 1 {
			s.Found = string(found.KVs[0].Value)
		}
	}
	return nil
}

// after is the key's value once the step is done, as far as its caller knows.
func (s *step) after(before string) string {
	switch {
	case s.Unknown != "":
		return before
	case s.Kind == stepPut || s.Kind == stepSwap && s.Worked:
		return s.Value
	case s.Kind == stepDel:
		return ""
	}
	return s.Found
}

// register is the sequential model of one key: its value, "" if there is none.
var register = porcupine.Model{
	Partition: func(ops []porcupine.Operation) [][]porcupine.Operation {
		byKey := make([][]porcupine.Operation, historyKeys)
		for _, op := range ops {
			key := op.Input.(step).Key
			byKey[key] = append(byKey[key], op)
		}
		return byKey
	},
	Init: func() any { return "" },
	Step: func(state, input, _ any) (bool, any) {
		s, now := input.(step), state.(string)
		known := s.Unknown == ""
		switch s.Kind {
		case stepGet:
			return s.Found == now, now
		case stepPut:
			return true, s.Value
		case stepDel:
			return !known || s.Worked == (now != ""), ""
		}
		if now == s.Expect { // never ""
			return !known || s.Worked, s.Value
		}
		return !known || !s.Worked && s.Found == now, now
	},
	Equal: func(a, b any) bool { return a == b },
	DescribeOperation: func(input, _ any) string {
		s := input.(step)
		text, _ := json.Marshal(s)
		return string(text)
	},
}

var errUndecided = errors.New("a history was not decided in time")

// check finds out whether the history is linearizable. One that is not is written
// to dir, with a picture.
func (h *history) check(dir string) error {
	result, info := porcupine.CheckOperationsVerbose(register, h.ops, searchTime)
	switch result {
	case porcupine.Ok:
		return nil
	case porcupine.Unknown:
		return errUndecided
	}
	name := filepath.Join(dir, fmt.Sprint("history-", h.number))
	text, err := json.MarshalIndent(h.ops, "", " ")
	if err == nil {
		err = files.WriteOutput(name+".json", text)
	}
	if err == nil {
		err = files.StreamOutput(name+".html", func(out io.Writer) error { return porcupine.Visualize(register, info, out) })
	}
	return errors.Join(&testbed.Violation{What: fmt.Sprintf("history %d is not linearizable: see %s.html", h.number, name), Dir: dir}, err)
}
