package exec

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// table is a solo with one root shard, which a split copies in many steps.
type table struct {
	*solo
	header  shard.Header
	root    []byte
	numbers map[string]uint64 // of the last request to each keyspace
}

func newTable(t *testing.T, keys, valueBytes int) *table {
	x := &table{solo: newSolo(t, kv.Machine{}), header: shard.Header{Table: shard.Table{Home: "k/tables/t/", ID: "abcdefghijkl", Roots: 1}}, numbers: map[string]uint64{}}
	x.Founding.Policy.Settings.PageBytes, x.root = 8<<10, []byte(x.header.RootNames()[0])
	x.expect(kv.CodeOK, x.root, kv.InitShard{Header: x.header.Encode()})
	for i := range keys {
		x.expect(kv.CodeOK, x.root, kv.Put{Key: fmt.Append(nil, "key", i), Value: make([]byte, valueBytes)})
	}
	return x
}

func (x *table) next(keyspace []byte, signer int, ops ...[]byte) *message.Request {
	x.numbers[string(keyspace)]++
	number := x.numbers[string(keyspace)]
	return message.NewRequest(x.epoch.Config, directorytest.Signer(signer), message.Request{Keyspace: keyspace, Session: sessionAt(1_000_000_000, 1), Number: number, Acked: number - 1}, ops)
}

func (x *table) try(keyspace []byte, op kv.Op) (r kv.Result, answered bool) {
	results, err := message.DecodeResults(x.ask(x.next(keyspace, 2, op.Encode())).Result, 1)
	if err != nil {
		return r, false
	}
	r, err = kv.DecodeResult(results[0])
	return r, err == nil
}

func (x *table) expect(want kv.Code, keyspace []byte, op kv.Op) kv.Result {
	x.t.Helper()
	r, answered := x.try(keyspace, op)
	if !answered || r.Code != want {
		x.t.Fatalf("%T on %s: answered %t with %v; want %v", op, keyspace, answered, r.Code, want)
	}
	return r
}

func (x *table) witness(topic control.Topic, number uint64, v codec.Value) {
	st := control.NewStatement(topic, 0, number, codec.Encode(v))
	x.batch(x.next(pbft.ClusterKeyspace, 1, control.EncodeOp(1, &control.Witness{Epoch: 1, Statements: []control.Statement{st}})))
}

// order gives the group a task for the root.
func (x *table) order(order directory.SplitShard) {
	order.Key = directory.KeyOf(x.root)
	o := x.Control().Orders
	o.Number, o.Task = o.Number+1, directory.Split{order}.Task(o.Task.Number+1)
	x.witness(control.TopicOrders, o.Number, &o)
}

func (x *table) progress() (s splitting) {
	if raw, ok := x.Env().Control.Get(splitKey); ok {
		codec.MustDecode(raw, &s)
	}
	return s
}

// until orders the slots that the group asks for, until a condition holds.
func (x *table) until(what string, done func() bool) {
	x.t.Helper()
	for slots := 0; !done(); slots++ {
		if due := x.Due(); slots == 2000 || due == 0 || due > x.wall {
			x.t.Fatalf("no progress towards %s after %d slots", what, slots)
		}
		x.batch()
	}
}

func (x *table) midCopy() splitting {
	x.t.Helper()
	x.until("the copy", func() bool { return len(x.progress().copy.Cursor) > 1 })
	return x.progress()
}

func (x *table) finish() {
	x.t.Helper()
	x.until("the end", func() bool { due := x.Due(); return due == 0 || due > x.wall })
}

// keyspaces counts those that have any row.
func (x *table) keyspaces() (count int) {
	for hash, _, found := x.track().KeyspaceAfter(wire.Digest{}); found; hash, _, found = x.track().KeyspaceAfter(hash) {
		if !isInternal(hash) {
			count++
		}
	}
	return count
}

// leaves follows the pointers from a keyspace.
func (x *table) leaves(from []byte) [][]byte {
	children := kv.Machine{}.Children(x.track().scope(from, partMachine))
	if children == nil {
		return [][]byte{from}
	}
	return slices.Concat(x.leaves(children[0]), x.leaves(children[1]))
}

func (x *table) bytes(keyspace []byte) int64 { return x.Describe(sha256.Sum256(keyspace)).Bytes }

var countAll = kv.InShard{Op: kv.Range{Interval: kv.Prefix([]byte("key")), CountOnly: true}}

func TestSplitOutrunsWritesInBoundedSteps(t *testing.T) {
	x := newTable(t, 200, 100)
	x.order(directory.SplitShard{Levels: 3})
	names, keys := x.midCopy().names, int64(200)
	if page := x.track().listKeyspaces(wire.Digest{}, func(control.KeyspaceUsage) bool { return true }); len(page.Keyspaces) != 1 {
		t.Errorf("in mid-split, the listing has %+v", page.Keyspaces)
	}
	var last *message.Request
	var first Reply
	for ; x.progress().stage == stageCopying; keys++ {
		last = x.next(x.root, 2, kv.Put{Key: fmt.Append(nil, "key", keys), Value: make([]byte, 6<<10)}.Encode())
		if first = x.ask(last); x.out.Written > 48<<10 || keys > 240 {
			t.Fatalf("the slot of put %d has written %d bytes", keys, x.out.Written)
		}
	}
	if !slices.ContainsFunc(x.out.Changed, func(name []byte) bool { return bytes.Equal(name, names[1]) }) || !x.out.Published {
		t.Error("the switch wakes no watcher of a child, or takes no checkpoint")
	}
	x.finish()
	if again, ok := x.Answer(last); !ok || !bytes.Equal(again.Result, first.Result) {
		t.Errorf("I3: after the switch, a repeated request gets %+v", again)
	}
	pointer := x.expect(kv.CodeSplit, x.root, countAll)
	for _, leaf := range x.leaves(x.root) {
		r := x.expect(kv.CodeOK, leaf, countAll)
		if keys -= r.Reply.(kv.RangeReply).Count; r.Revision != pointer.Revision-1 {
			t.Errorf("a leaf is at revision %d, and the pointer at %d", r.Revision, pointer.Revision)
		}
	}
	if counts := x.Splits(); keys != 0 || len(x.leaves(x.root)) != 8 || x.bytes(x.root) > 256 || x.Control().Status.Task != 1 || counts.Switched != 1 || counts.CopiedBytes < 20_000 {
		t.Errorf("I19: %d keys are missing from %d leaves; the pointer has %d bytes; %+v", keys, len(x.leaves(x.root)), x.bytes(x.root), counts)
	}
}

func TestSplitYieldsToRequestsButDoesNotStarve(t *testing.T) {
	x := newTable(t, 600, 10)
	x.order(directory.SplitShard{Levels: 1})
	x.midCopy()
	written := func() (size int64) {
		for _, name := range x.progress().names {
			size += x.bytes(name)
		}
		return size
	}
	// step returns by how much a slot with a request to another keyspace changes the shard and its copies.
	step := func(after int64) int64 {
		before := written()
		x.wall += after
		x.expect(kv.CodeOK, []byte("other"), kv.Put{Key: []byte("k")})
		return max(written()-before, before-written())
	}
	for _, stage := range []splitStage{stageCopying, stageCleaning} {
		x.until("the stage", func() bool { return x.progress().stage == stage })
		if full, small := step(splitInterval-x.wall%splitInterval), step(0); small > 100 || full < 300 {
			t.Errorf("stage %d: the first slot of an interval changes %d bytes, and the second %d", stage, full, small)
		}
	}
}

func TestClientsCannotTouchUnfinishedChildren(t *testing.T) {
	x := newTable(t, 200, 100)
	x.order(directory.SplitShard{Levels: 1})
	child, forged := x.midCopy().names[1], x.header.Half(0)
	for _, op := range []kv.Op{kv.Put{Key: []byte("key-forged")}, countAll, kv.Drop{}, kv.InitShard{Header: forged.Encode()}} {
		if r, answered := x.try(child, op); answered {
			t.Errorf("an unfinished child answers %T with %+v", op, r)
		}
	}
	x.finish()
	x.expect(kv.CodeWrongShard, child, kv.InitShard{Header: x.header.Encode()})
	var keys int64
	for _, leaf := range x.leaves(x.root) {
		keys += x.expect(kv.CodeOK, leaf, countAll).Reply.(kv.RangeReply).Count
	}
	if keys != 200 {
		t.Errorf("the children have %d keys", keys)
	}
}

func TestSplitSkipsNamesThatAreInUse(t *testing.T) {
	x := newTable(t, 10, 100)
	s, _ := kv.Machine{}.Shard(x.track().scope(x.root, partMachine))
	squatted := s.Name(1, 1) // the batches of a solo have no history, so its names can be foreseen
	x.expect(kv.CodeOK, squatted, kv.Put{Key: []byte("mine")})
	x.order(directory.SplitShard{Levels: 1})
	x.finish()
	if got := x.leaves(x.root)[0]; !bytes.Equal(got, s.Name(1, 2)) {
		t.Errorf("the first child is %s, and %s was in use", got, squatted)
	}
	x.expect(kv.CodeNoShard, squatted, countAll)
}

func TestAbandonedSplitLeavesNothing(t *testing.T) {
	for name, interrupt := range map[string]func(*table){
		"cancelled": func(x *table) { x.order(directory.SplitShard{}) },
		"dropped":   func(x *table) { x.expect(kv.CodeOK, x.root, kv.Drop{Lock: true}) },
		"restored": func(x *table) {
			other := x.epoch
			cfg := *other.Config
			other.Config, cfg.Cluster = &cfg, wire.Digest{2}
			x.Enter(other)
			x.bump(kv.Machine{}, machine.Bump{By: 100, Compact: true}, 3)
		},
	} {
		t.Run(name, func(t *testing.T) {
			x := newTable(t, 200, 100)
			x.order(directory.SplitShard{Levels: 2})
			x.midCopy()
			interrupt(x)
			x.finish()
			if _, pending := x.Control().Task(); pending || x.keyspaces() != 1 || x.progress().task != 0 || len(x.leaves(x.root)) != 1 {
				t.Fatalf("%d keyspaces are left, and %+v", x.keyspaces(), x.progress())
			}
			if name != "dropped" && x.expect(kv.CodeOK, x.root, countAll).Reply.(kv.RangeReply).Count != 200 {
				t.Error("the shard has lost keys")
			}
		})
	}
}

func TestOperatorsReachAShardThatHasJustSplit(t *testing.T) {
	for _, order := range []directory.SplitShard{{}, {Delete: true}, {Reset: true}} {
		x := newTable(t, 20, 100)
		for _, op := range []kv.Access{{Do: kv.UserAdd, User: kv.Root, Secret: kv.Secret{Key: x.client.Public()}}, {Do: kv.UserGrant, User: kv.Root, Role: kv.Root}, {Do: kv.AccessEnable}} {
			x.expect(kv.CodeOK, x.root, op)
		}
		x.order(directory.SplitShard{Levels: 2})
		x.finish()
		leaves, want := x.leaves(x.root), kv.CodeNoUser
		if order.Delete {
			want = kv.CodeNoShard
		} else if order.Reset {
			want = kv.CodeOK
		}
		x.order(order)
		x.finish()
		for _, leaf := range leaves {
			if x.expect(want, leaf, countAll); order.Delete && x.bytes(leaf) != 0 {
				t.Errorf("%s has %d bytes", leaf, x.bytes(leaf))
			}
		}
	}
}

func TestPointerAtItsQuotaNamesItsChildren(t *testing.T) {
	x := newTable(t, 6, 1<<20)
	p := *x.Control().Policy
	p.Number, p.Settings.QuotaBytes = p.Number+1, 512<<10
	x.witness(control.TopicPolicy, p.Number, &p)
	x.order(directory.SplitShard{Levels: 1})
	x.until("the switch", func() bool { return x.progress().stage == stageCleaning })
	if x.expect(kv.CodeSplit, x.root, kv.Put{Key: []byte("key")}); x.bytes(x.root) < p.Settings.QuotaBytes {
		t.Error("the pointer was below its quota by then")
	}
}

func TestRowsForEveryLeafAreNotMultiplied(t *testing.T) {
	x := newTable(t, 1, 1)
	for id := range int64(200) {
		x.expect(kv.CodeOK, x.root, kv.Grant{ID: id + 1, TTL: 1000})
	}
	x.order(directory.SplitShard{Levels: 4})
	x.finish()
	if x.keyspaces() != 3 {
		t.Fatalf("a shard of leases has become %d keyspaces", x.keyspaces())
	}
	for _, leaf := range x.leaves(x.root) {
		if s, ok := x.Env().Sizes.Shard(sha256.Sum256(leaf)); !ok || !s.Held || s.Parts != 2 {
			t.Errorf("%s would split again: %+v", leaf, s)
		}
	}
}

func TestOneRouteIsHeldUntilItDoubles(t *testing.T) {
	x := newTable(t, 1, 10<<10)
	x.order(directory.SplitShard{Levels: 1})
	x.finish()
	leaf := x.leaves(x.root)[x.header.Side([]byte("key0"))]
	for _, want := range []bool{true, true, false} {
		if s, _ := x.Env().Sizes.Shard(sha256.Sum256(leaf)); s.Held != want {
			t.Fatalf("at %d bytes, held is %t", x.bytes(leaf), s.Held)
		}
		x.expect(kv.CodeOK, leaf, kv.Put{Key: []byte("key0"), Value: make([]byte, 6<<10)})
	}
}

func TestShardsCompactThemselves(t *testing.T) {
	const hour = 3_600_000
	x := newTable(t, 5, 1)
	setHistory := func(value string) {
		p := *x.Control().Policy
		if err := p.Set(directory.HistoryName, value); err != nil {
			t.Fatal(err)
		}
		p.Number++
		x.witness(control.TopicPolicy, p.Number, &p)
	}
	x.Sessions.Expiry = 100 * hour
	after := func(hours, oldest int64) {
		t.Helper()
		x.wall += hours * hour
		x.finish()
		if x.expect(kv.CodeOK, x.root, kv.Range{Interval: kv.Key([]byte("key0")), Revision: oldest}); oldest > 1 {
			x.expect(kv.CodeCompacted, x.root, kv.Range{Interval: kv.Key([]byte("key0")), Revision: oldest - 1})
		}
	}
	after(0, 1)
	after(1, 1) // a time of exactly one period ago still resolves
	setHistory("3h")
	after(1, 1)
	if after(2, 6); x.Due() != 0 {
		t.Error("a shard that does not change needs slots")
	}
	x.expect(kv.CodeOK, x.root, kv.Put{Key: []byte("key0")})
	setHistory("0")
	if after(4, 6); x.Due() != 0 {
		t.Error("a shard that keeps its history needs slots")
	}
}

func midSplit(t *testing.T) (x *table) {
	x = newTable(t, 60, 100)
	x.order(directory.SplitShard{Levels: 1})
	x.midCopy()
	x.batch()
	return x
}

func (x *table) moveAway(keyspace []byte) {
	o, at := x.Control().Orders, directory.Position(keyspace)
	o.Number, o.Move = o.Number+1, directory.Move{Number: 1, Source: 1, Target: 2, Ranges: directory.Ranges{{Lo: at, Hi: at + 1}}, Stage: directory.Copying}
	x.witness(control.TopicOrders, o.Number, &o)
}
