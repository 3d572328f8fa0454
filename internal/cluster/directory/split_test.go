package directory

import (
	"bytes"
	"crypto/ed25519"
	"reflect"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/test/allocs"
)

func splittingDirectory(t *testing.T, version int) (*Directory, error) {
	t.Helper()
	key := auth.NewSigner(ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))).Public()
	f := &Founding{Threshold: 1, Nodes: []Identity{{Node: placement.Node{Key: key, Address: "node:1"}}}, Groups: []FoundingGroup{{Nodes: []int{0}, Ranges: Everything()}}, Policy: FirstPolicy(version)}
	d := Edit(Memory{}, 1)
	d.Found(f, f.FirstEpoch(), nil)
	return d, d.Apply(Plan{&StartSplit{Split: Split{{Key: KeyOf([]byte("a")), Levels: 2, Finding: TooMuchLoad}, {Key: KeyOf([]byte("b")), Levels: 1, Finding: ShardTooLarge}}}})
}

func TestSplitIsATaskThatKeepsMovesAway(t *testing.T) {
	if _, err := splittingDirectory(t, protocol.V2); err == nil {
		t.Error("protocol 2 has started a split")
	}
	d, err := splittingDirectory(t, protocol.V3)
	g := d.Group(0)
	if want := "splitting 2 shards into 6 (too busy to spread the load evenly; larger than shard-bytes or half the quota)"; err != nil || !g.Busy() || g.Orders.Task.String() != want {
		t.Fatalf("%v: the group is %s", err, &g.Orders.Task)
	}
	again := Plan{&StartSplit{Split: Split{{Levels: 1}}}}
	if d.Apply(again) == nil || d.Run(&RunTask{ResetAccess, g.Orders.Task.Keyspace}) == nil {
		t.Error("a second split has started, or an operator has ordered one")
	}
	g.Status.Number, g.Status.Task = g.Status.Number+1, 1
	if d.Report(0, g.Status); d.Group(0).Busy() || d.Apply(again) == nil {
		t.Error("the group is still busy, or has taken a plan from before its split")
	}
}

func TestOperatorsTasksCancelASplit(t *testing.T) {
	d, _ := splittingDirectory(t, protocol.V3)
	for _, x := range []*RunTask{{DeleteKeyspace, []byte("b")}, {ResetAccess, []byte("a")}, {DeleteKeyspace, []byte("other")}} {
		if err := d.Run(x); err != nil {
			t.Fatal(err)
		}
	}
	g := d.Group(0)
	want := Split{{Key: KeyOf([]byte("a")), Finding: TooMuchLoad, Reset: true}, {Key: KeyOf([]byte("b")), Finding: ShardTooLarge, Delete: true}}
	if got, _ := g.Splitting(); !reflect.DeepEqual(got, want) {
		t.Fatalf("the order is %+v", got)
	}
	for _, x := range []struct {
		finished uint64
		next     string
	}{{1, "cancelling a split"}, {g.Orders.Task.Number, `changing keyspace "b"`}} { // the split ends before the group hears of it
		g.Status.Number, g.Status.Task = g.Status.Number+1, x.finished
		if d.Report(0, g.Status); d.Group(0).Orders.Task.String() != x.next {
			t.Errorf("after task %d, the group is %s", x.finished, &d.Group(0).Orders.Task)
		}
	}
}

func TestReportKeepsTheLargestAndTheBusiestShards(t *testing.T) {
	var r LoadReport
	for i := range int64(100) {
		r.AddShard(Shard{Key: ShardKey(i), Usage: Usage{Bytes: i, Load: 100 - i}, Parts: 1, Held: i == 99})
	}
	kept := map[ShardKey]bool{}
	for _, x := range r.Shards {
		kept[x.Key] = true
	}
	if len(kept) != 2*MaxSplitShards || !kept[0] || !kept[15] || !kept[83] || !kept[98] {
		t.Errorf("the report has %v", kept)
	}
}

func TestSettingsOfShards(t *testing.T) {
	p := FirstPolicy(protocol.V3)
	if p.ShardLimit() != 8<<30 || p.History() != 3_600_000 {
		t.Errorf("the defaults are %d and %d", p.ShardLimit(), p.History())
	}
	for _, x := range [][2]string{{ShardBytesName, "1MiB"}, {HistoryName, "0"}} {
		var back Policy
		err := p.Set(x[0], x[1])
		codec.MustDecode(codec.Encode(&p), &back)
		if list := back.List(); err != nil || !slices.ContainsFunc(list, func(s Setting) bool { return s.Name == x[0] && s.Value == x[1] }) {
			t.Errorf("%v: %v, and the list is %v", x, err, list)
		}
	}
	if p.Set(ShardBytesName, "100") == nil || p.Set(HistoryName, "5ms") == nil || p.ShardLimit() != 1<<20 || p.History() != 0 {
		t.Errorf("values that are too small have left %d and %d", p.ShardLimit(), p.History())
	}
}

func FuzzSplitTask(f *testing.F) {
	f.Add(Split{{Key: 7, Levels: 4, Delete: true}}.Task(1).Keyspace)
	f.Fuzz(func(t *testing.T, name []byte) {
		allocs.Decoder(t, allocs.Default, name, func(b []byte) { (&Task{1, ResetAccess, b}).Split() })
		task := Task{1, ResetAccess, name}
		if s, ok := task.Split(); task.String() == "" || ok && !bytes.Equal(s.Task(1).Keyspace, name) {
			t.Errorf("%x decodes as %+v", name, s)
		}
	})
}
