package kv_test

import (
	"bytes"
	"cmp"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/state/split"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// shardRows is a keyspace under protocol 3 whose writes a split may follow.
type shardRows struct {
	versioned
	copy         *split.Copy
	defragmented bool
}

func newShardRows() *shardRows { return &shardRows{versioned: versioned{protocol: 3}} }

func (r *shardRows) History() int64 { return 20_000 }

func (r *shardRows) Defragment() { r.defragmented = true }

func (r *shardRows) Add(key, value []byte) {
	if r.versioned.Add(key, value); r.copy != nil {
		r.copy.Set(key, value)
	}
}

func (r *shardRows) Set(key, value []byte) {
	if r.versioned.Set(key, value); r.copy != nil {
		r.copy.Set(key, value)
	}
}

func (r *shardRows) Delete(key []byte) {
	if r.copy != nil {
		r.copy.Delete(r, key)
	}
	r.versioned.Delete(key)
}

// splitTrial runs the same operations on a shard that splits and on one that does not.
type splitTrial struct {
	*testing.T
	generator
	header       shard.Header
	whole, shard *shardRows
	now          int64
}

func (x *splitTrial) ask(rows *shardRows, op kv.Op) kv.Result {
	x.Helper()
	call := machine.Call{Keyspace: []byte(x.header.RootNames()[0]), Op: op.Encode(), Time: x.now, Protocol: 3}
	r, err := kv.DecodeResult(kv.Machine{}.Execute(rows, call))
	if err != nil {
		x.Fatal(err)
	}
	return r
}

func (x *splitTrial) both(op kv.Op) {
	x.ask(x.shard, op)
	r := x.ask(x.whole, op)
	x.revision, x.compacted = r.Revision, max(1, x.ask(x.whole, kv.Range{Interval: everything, Revision: 1, CountOnly: true, Part: true}).Compacted)
}

func (x *splitTrial) expire(rows *shardRows) (wasDue bool) {
	due := kv.Machine{}.Due(rows)
	if wasDue = due != 0 && due <= x.now; wasDue {
		kv.Machine{}.Expire(rows, x.now)
	}
	return wasDue
}

// bulk writes keys that are so long that deleting them takes several slots.
func (x *splitTrial) bulk(lease int64) {
	for i := range 200 {
		key := fmt.Append(bytes.Repeat([]byte("b"), 4000), i)
		x.ask(x.whole, kv.Put{Key: key, Lease: lease})
		if code := x.ask(x.shard, kv.Put{Key: key, Lease: lease}).Code; code != kv.CodeOK {
			x.Fatal(code)
		}
	}
}

func (x *splitTrial) randomSlot() {
	switch x.now += int64(x.IntN(400)); x.IntN(24) {
	case 0:
		x.both(kv.Skip{Revision: x.revision + int64(x.IntN(5))})
	case 1:
		x.both(kv.Access{Do: []kv.Verb{kv.UserAdd, kv.UserDelete}[x.IntN(2)], User: fmt.Sprint("user", x.IntN(4))})
	case 2, 3, 4:
		x.expire(x.whole)
		x.expire(x.shard)
	default:
		x.both(x.op())
	}
}

// run splits the shard, and returns the leaves in the order of their bits. Once the versions are
// copied, it writes long keys and has the given operations delete them.
func (x *splitTrial) run(levels int, during ...kv.Op) (leaves []*shardRows) {
	s, _ := kv.Machine{}.Shard(x.shard)
	nodes, tree, names := []*shardRows{x.shard}, []machine.Rows{x.shard}, [][]byte{nil}
	for node := 1; node < split.Nodes(levels); node++ {
		nodes = append(nodes, newShardRows())
		tree, names = append(tree, nodes[node]), append(names, s.Name(node, 0))
	}
	x.shard.copy = &split.Copy{}
	for done, budget := false, 500+x.Int64N(3000); !done; _, done = x.shard.copy.Step(s, tree, budget) {
		if x.randomSlot(); len(during) > 0 && bytes.Compare(x.shard.copy.Cursor, []byte{3}) > 0 {
			x.both(kv.Grant{ID: 9, TTL: 1000})
			x.bulk(9)
			x.both(during[0])
			during, budget = during[1:], 1<<20
		}
	}
	x.shard.copy = nil
	s.Switch(tree, names)
	users := x.ask(x.whole, kv.Access{Do: kv.UserList}).Reply
	for node, rows := range nodes {
		if got := x.ask(rows, kv.InShard{Op: kv.Access{Do: kv.UserList}, EvenIfSplit: true}).Reply; !reflect.DeepEqual(got, users) {
			x.Fatalf("node %d has the users %v; want %v", node, got, users)
		}
		if children := (kv.Machine{}).Children(rows); node < len(nodes)/2 && !reflect.DeepEqual(children, names[2*node+1:2*node+3]) {
			x.Fatalf("node %d points to %q", node, children)
		}
	}
	return nodes[len(nodes)/2:]
}

// history returns the keys at some revisions, then the changes since the compaction, and then the keys of the leases.
func (x *splitTrial) history(rows *shardRows, revisions []int64, holds func([]byte) bool) (facts []string) {
	note := func(at int64, kind string, pair kv.KV, prev *kv.KV) {
		if holds(pair.Key) {
			facts = append(facts, fmt.Sprintf("%v %v %q %q %v %v %v %v %v", at, kind, pair.Key[max(0, len(pair.Key)-4):], pair.Value, pair.Create, pair.Mod, pair.Version, pair.Lease, prev != nil))
		}
	}
	for _, revision := range revisions {
		r := x.ask(rows, kv.Range{Interval: everything, Revision: revision})
		facts = append(facts, fmt.Sprint(revision, r.Code, r.Compacted))
		if reply, ok := r.Reply.(kv.RangeReply); ok {
			for _, pair := range reply.KVs {
				note(revision, "key", pair, nil)
			}
		}
	}
	var events []kv.Event
	for op := (kv.Changes{From: kv.Position{Revision: x.compacted}, To: x.revision, PrevKV: true}); op.From.Revision <= op.To; {
		reply, ok := x.ask(rows, op).Reply.(kv.ChangesReply)
		if !ok || reply.Next == op.From { // a gap, or a delete that is pending
			op.From = kv.Position{Revision: op.From.Revision + 1}
			continue
		}
		events, op.From = append(events, reply.Events...), reply.Next
	}
	slices.SortStableFunc(events, func(a, b kv.Event) int {
		return cmp.Or(cmp.Compare(a.KV.Mod, b.KV.Mod), bytes.Compare(a.KV.Key, b.KV.Key))
	})
	for _, e := range events {
		note(0, fmt.Sprint(e.Deleted), e.KV, e.Prev)
	}
	for _, id := range []int64{1, 2, 3, 9} {
		reply, alive := x.ask(rows, kv.TimeToLive{ID: id, Keys: true}).Reply.(kv.LeaseReply)
		facts = append(facts, fmt.Sprint(id, alive, reply.Left))
		for _, key := range reply.Keys {
			note(id, "held", kv.KV{Key: key}, nil)
		}
	}
	return facts
}

func (x *splitTrial) compare(when string, leaves []*shardRows, revisions ...int64) {
	x.Helper()
	for i, leaf := range leaves {
		h, _ := shard.Decode(x.ask(leaf, kv.GetShard{}).Reply.(kv.ShardReply).Header)
		got, want := x.history(leaf, revisions, func([]byte) bool { return true }), x.history(x.whole, revisions, h.Holds)
		if !slices.Equal(got, want) {
			x.Fatalf("I19: %s, leaf %d has\n%.2000q\nand the shard\n%.2000q", when, i, got, want)
		}
	}
}

func TestChildrenHaveTheHistoryOfTheirShard(t *testing.T) {
	pending := 0
	for seed := range uint64(36) {
		x := &splitTrial{T: t, generator: generator{rand.New(rand.NewPCG(seed, 19)), 1, 1}, whole: newShardRows(), shard: newShardRows(), now: 1,
			header: shard.Header{Table: shard.Table{Home: "k/tables/t/", ID: "abcdefghijkl", Roots: 1}}}
		x.both(kv.InitShard{Header: x.header.Encode()})
		for range 200 {
			x.randomSlot()
		}
		var during []kv.Op
		if seed < 4 {
			during = []kv.Op{[]kv.Op{kv.Revoke{ID: 9}, kv.DeleteRange{Interval: kv.Prefix([]byte("b"))}}[seed%2]}
		}
		leaves := x.run(1+int(seed%3), during...)
		if (kv.Machine{}).Due(leaves[0]) == 1 {
			pending++
		}
		if version := (kv.Machine{}).Version(x.shard); version <= (kv.Machine{}).Version(leaves[0]) || (kv.Machine{}).Version(leaves[0]) != (kv.Machine{}).Version(x.whole) {
			t.Fatalf("seed %d: the pointer is at %d, and a leaf at %d", seed, version, kv.Machine{}.Version(leaves[0]))
		}
		x.both(kv.GetLimits{})
		x.compare(fmt.Sprint("at the switch of seed ", seed), leaves, x.compacted-1, x.compacted, (x.compacted+x.revision)/2, x.revision)

		// Pending deletes and sweeps end alike. Leases that end do so in revisions of each leaf's own.
		for _, rows := range append(leaves, x.whole, x.shard) {
			for x.expire(rows) {
			}
		}
		x.compare(fmt.Sprint("after the switch of seed ", seed), leaves, 0)
		x.shard.Scan(nil, nil, func(key, _ []byte) bool {
			if !slices.Contains([]byte{1, 8, 9, shard.RowTag}, key[0]) {
				t.Fatalf("seed %d: the pointer has kept the row %x", seed, key)
			}
			return true
		})
	}
	if pending < 2 {
		t.Errorf("only %d splits switched while a delete was pending", pending)
	}
}

func TestLoginsReachEveryNodeAndOutliveThePurge(t *testing.T) {
	x := &splitTrial{T: t, now: 1, header: shard.Header{Table: shard.Table{Home: "k/tables/t/", ID: "abcdefghijkl", Roots: 1}}}
	root, login := newShardRows(), []byte("\x09\x01u-client")
	x.ask(root, kv.InitShard{Header: x.header.Encode()})
	root.Set(login, nil)
	s, _ := kv.Machine{}.Shard(root)
	tree, names := []machine.Rows{root}, [][]byte{nil}
	for node := 1; node < split.Nodes(2); node++ {
		tree, names = append(tree, newShardRows()), append(names, s.Name(node, 0))
	}
	(&split.Copy{}).Step(s, tree, 1<<20)
	s.Switch(tree, names)
	if !x.expire(root) || x.expire(root) {
		t.Fatal("the purge does not take one step")
	}
	if !root.defragmented {
		t.Error("the purge has not asked for its disk space back")
	}
	for node, rows := range tree {
		if _, ok := rows.Get(login); !ok {
			t.Errorf("node %d lacks the login", node)
		}
	}
}
