package kv_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/split"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

const trialKeys, trialLease = 500, 7

// plainState is the model of one revision. The value of a missing key is empty.
type plainState struct {
	revision int64
	values   [trialKeys]string
}

// vacancyTrial creates and deletes stretches of a shard's keys in every way, and does the same to a plain model.
type vacancyTrial struct {
	*testing.T
	*rand.Rand
	rows   *shardRows
	header shard.Header
	keys   [trialKeys + 1][]byte

	now     plainState
	leased  [trialKeys]bool
	foreign [trialKeys]bool // a split gave them to the other child
	history []plainState    // ascending; all are readable
}

func newVacancyTrial(t *testing.T, seed uint64, padding int) *vacancyTrial {
	c := &vacancyTrial{T: t, Rand: rand.New(rand.NewPCG(seed, tagVacancy)), rows: newShardRows(),
		header: shard.Header{Table: shard.Table{Home: "k/tables/t/", ID: "abcdefghijkl", Roots: 1}}}
	for i := range c.keys {
		c.keys[i] = slices.Insert(jobKey(i), len(jobKey(0)), bytes.Repeat([]byte("."), padding)...)
	}
	c.do(kv.InitShard{Header: c.header.Encode()})
	c.do(kv.Grant{ID: trialLease, TTL: 1000})
	c.record()
	return c
}

func (c *vacancyTrial) call(op kv.Op) machine.Call {
	return machine.Call{Keyspace: []byte(c.header.RootNames()[0]), Op: op.Encode(), Time: 1, Protocol: c.rows.protocol,
		Limits: highestAllowance}
}

func (c *vacancyTrial) replyOf(raw []byte) kv.Reply {
	r, err := kv.DecodeResult(raw)
	if err != nil || r.Code != kv.CodeOK {
		c.Fatalf("after revision %d: %v, %v", c.now.revision, r.Code, err)
	}
	return r.Reply
}

func (c *vacancyTrial) do(op kv.Op) kv.Reply {
	return c.replyOf(kv.Machine{}.Execute(c.rows, c.call(op)))
}

func (c *vacancyTrial) record() {
	c.now.revision = int64(kv.Machine{}.Version(c.rows))
	c.history = append(c.history, c.now)
}

// write sets some keys, or deletes them if the value is empty: in a transaction, a committed part or an import.
func (c *vacancyTrial) write(from, count int, value string) {
	txn, imported, way := kv.Txn{}, kv.Replay{Revision: c.now.revision + 1}, c.IntN(4)
	for i := from; i < min(from+count, trialKeys); i++ {
		if c.foreign[i] {
			continue
		}
		c.now.values[i], c.leased[i] = value, way == 3
		pair := kv.KV{Key: c.keys[i], Mod: imported.Revision}
		if value == "" {
			txn.Then = append(txn.Then, kv.DeleteRange{Interval: kv.Key(pair.Key)})
		} else {
			pair.Value, pair.Create, pair.Version = []byte(value), 1, 2
			txn.Then = append(txn.Then, kv.Put{Key: pair.Key, Value: pair.Value, Lease: int64(way / 3 * trialLease)})
		}
		imported.Events = append(imported.Events, kv.Event{Deleted: value == "", KV: pair})
	}
	switch way {
	case 0:
		kv.Machine{}.CommitPart(c.rows, c.call(txn), 0)
	case 1:
		c.do(imported)
	default:
		c.do(txn)
	}
	c.record()
}

func (c *vacancyTrial) deleteRange(from, to int) {
	c.do(kv.DeleteRange{Interval: kv.Interval{Key: c.keys[from], End: c.keys[to]}})
	clear(c.now.values[from:to])
}

func (c *vacancyTrial) step() {
	at, value := c.IntN(trialKeys), fmt.Sprint(c.now.revision)
	switch n := c.IntN(40); {
	case n < 2:
		for from := 0; from < trialKeys; from += 100 {
			c.write(from, 100, value)
		}
		c.deleteRange(c.IntN(50), trialKeys-c.IntN(50))
	case n < 7:
		c.write(at, c.IntN(100), value)
	case n < 20:
		c.write(at, 1, value)
	case n < 25:
		c.write(at, c.IntN(100), "")
	case n < 31:
		c.deleteRange(at, min(at+c.IntN(200), trialKeys))
	case n < 33:
		c.do(kv.Revoke{ID: trialLease})
		c.do(kv.Grant{ID: trialLease, TTL: 1000})
		for i, leased := range c.leased {
			if leased {
				c.now.values[i] = ""
			}
		}
	case n < 34:
		c.history = c.history[c.IntN(len(c.history)):]
		kv.Machine{}.Execute(c.rows, c.call(kv.Compact{Revision: c.history[0].revision})) // it may be compacted that far already
	case n < 35:
		kv.Machine{}.Bump(c.rows, machine.Bump{By: 100})
	default:
		kv.Machine{}.Expire(c.rows, 1)
	}
	c.record()
	c.expect(&c.now, 0, trialKeys)
	c.expect(&c.history[max(0, len(c.history)-1-c.IntN(12))], c.IntN(trialKeys/2), trialKeys-c.IntN(trialKeys/2))
}

// expect reads some keys part by part, in either direction, and sometimes as for a proof.
func (c *vacancyTrial) expect(state *plainState, from, to int) {
	op := kv.Range{Interval: kv.Interval{Key: c.keys[from], End: c.keys[to]}, Revision: state.revision, Part: true}
	op.NoCount = c.rows.protocol > protocol.V3 && c.IntN(4) > 0
	op.Descending = op.NoCount && c.IntN(3) > 0
	var rows machine.Rows = c.rows
	if !op.NoCount && c.IntN(4) == 0 {
		rows = provenRows{&c.rows.versioned}
	}
	var got [trialKeys]string
	for more := true; more; {
		raw, _, _ := kv.Machine{}.Read(rows, c.call(op))
		reply := c.replyOf(raw).(kv.RangeReply)
		for _, pair := range reply.KVs {
			half, _ := strconv.Atoi(string(pair.Key[:len(jobKey(0))]))
			got[2*half+len(pair.Key)-len(c.keys[0])] += string(pair.Value)
		}
		more = len(reply.Rest) > 0
		if op.Descending {
			op.End = slices.Concat(reply.Rest, []byte{0})
		} else {
			op.Key = reply.Rest
		}
	}
	for i, want := range state.values {
		if c.foreign[i] || i < from || i >= to {
			want = ""
		}
		if got[i] != want {
			c.Fatalf("at revision %d of %d, key %d is %q, want %q (descending: %t)", state.revision, c.now.revision, i, got[i], want, op.Descending)
		}
	}
}

func (c *vacancyTrial) newRows() *shardRows {
	return &shardRows{versioned: versioned{protocol: c.rows.protocol}}
}

// split copies the shard beside writes, some of which follow the copy of the vacancies. It goes on with one child.
func (c *vacancyTrial) split() {
	s, _ := kv.Machine{}.Shard(c.rows)
	child := c.newRows()
	tree := []machine.Rows{c.rows, child, c.newRows()}
	c.rows.copy = &split.Copy{}
	for late := 0; late < 10; {
		c.step()
		if _, done := c.rows.copy.Step(s, tree, int64(1000*len(c.keys[0])+100_000)); done {
			late++
		}
	}
	s.Switch(tree, [][]byte{nil, s.Name(1, 0), s.Name(2, 0)})
	c.rows = child
	h, _ := shard.Decode(c.do(kv.GetShard{}).(kv.ShardReply).Header)
	for i := range c.foreign {
		c.foreign[i] = !h.Holds(c.keys[i])
	}
}

// restore copies all rows to a new keyspace, which keeps their history, or over the old one, which does not.
func (c *vacancyTrial) restore() {
	target := c.newRows()
	if c.IntN(2) == 0 {
		target.Set(kv.Machine{}.Tombstone(c.rows))
		c.history = nil
	}
	for _, row := range c.rows.between(nil, nil) {
		kv.Machine{}.RestoreRow(target, row.key, row.value)
	}
	kv.Machine{}.FinishRestore(target, machine.Call{Time: 1, Protocol: target.protocol})
	c.rows = target
	c.record()
}

func TestVacanciesHideNoKey(t *testing.T) {
	testenv.FullTier(t)
	const tagPending = 12
	steps, vacant, pending := 0, 0, 0
	for seed := range testenv.Runs(64) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			padding := []int{0, 1600, 0, 0}[seed%4] // long keys defer deletes, and end parts and probes early
			c := newVacancyTrial(t, seed, padding)
			upgrade := func() { c.rows.protocol = protocol.Newest }
			for _, event := range []func(){c.step, upgrade, c.step, c.restore, c.split} {
				event()
				for range 40 {
					c.step()
					steps, vacant = steps+1, vacant+min(c.rows.vacancyRows(), 1)
					pending += min(c.rows.vacancyRows(), len(c.rows.between([]byte{tagPending}, []byte{tagPending + 1})), 1)
				}
			}
		})
	}
	if vacant < steps/2 || pending == 0 {
		t.Errorf("of %d steps, only %d had vacancies, and %d also a pending delete", steps, vacant, pending)
	}
}
