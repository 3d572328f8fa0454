package offline

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/host/exec"
	"github.com/tagma-db/tagma/internal/state/loss"
	"github.com/tagma-db/tagma/internal/test/exectest"
	"github.com/tagma-db/tagma/kv"
)

// The stored layout of a keyspace's rows, which the tests damage.
const (
	partSessions = 0
	partMachine  = 1

	usageRow   = "\x00"
	rowSession = 1
	rowResult  = 2
)

// pastSplitInterval is enough milliseconds for a slot with requests to take a step of a split.
const pastSplitInterval = 1000

var (
	left, right = []byte("left"), []byte("right")
	puts        = exectest.Puts
	countAll    = kv.InShard{Op: kv.Range{Interval: kv.Prefix([]byte("key")), CountOnly: true}}
)

func prefixOf(keyspace []byte, part byte) []byte {
	prefix := exec.MachinePrefix(keyspace)
	prefix[len(prefix)-1] = part
	return prefix
}

// after is the end of the rows of sessions or results that begin with a prefix.
func after(prefix []byte) []byte { return slices.Concat(prefix, bytes.Repeat([]byte{0xff}, 17)) }

// table is a group that can go offline between two slots.
type table struct{ *exectest.Group }

func newTable(t *testing.T, keys, valueBytes int) *table {
	return &table{exectest.NewTable(t, keys, valueBytes)}
}

func (x *table) offline() State { return New(x.Executor, x.State, func() {}) }

// lose deletes the rows with a prefix in one part of a keyspace, and mends the state. Later slots are then a replay.
func (x *table) lose(keyspace []byte, part byte, prefixes ...string) *Mending {
	x.T.Helper()
	d := exectest.Lose(x.T, x.Executor, prefixOf(keyspace, part), prefixes...)
	m, err := x.offline().Mend(d, kv.Machine{}.Mender(), nil)
	if err != nil && !errors.Is(err, loss.ErrUnlistable) {
		x.T.Fatal(err)
	}
	return m
}

func (x *table) loseKey(keyspace []byte, key string) *Mending {
	x.T.Helper()
	return x.lose(keyspace, partMachine, "\x02"+key+"\x00")
}

func (x *table) version(keyspace []byte) uint64 {
	rows, _ := x.Keyspace(keyspace)
	return kv.Machine{}.Version(rows)
}

func (x *table) requireValue(keyspace []byte, key, want string) {
	x.T.Helper()
	var got string
	if pairs := x.Expect(kv.CodeOK, keyspace, exectest.Get(key)).Reply.(kv.RangeReply).KVs; len(pairs) > 0 {
		got = string(pairs[0].Value)
	}
	if got != want {
		x.T.Fatalf("%s in %s is %q; want %q", key, keyspace, got, want)
	}
}

// leaves follows the pointers from a keyspace.
func (x *table) leaves(from []byte) [][]byte {
	rows, _ := x.Keyspace(from)
	children := kv.Machine{}.Children(rows)
	if children == nil {
		return [][]byte{from}
	}
	return slices.Concat(x.leaves(children[0]), x.leaves(children[1]))
}

// countKeyspaces counts those that have any row.
func (x *table) countKeyspaces() (count int) {
	x.Edit().EachKeyspace(func(wire.Digest) { count++ })
	return count
}

func (x *table) split() exec.SplitProgress { return x.Edit().Repair(loss.Damage{}).Split }

func midSplit(t *testing.T) (x *table, child []byte) {
	x = newTable(t, 60, 100)
	x.Order(directory.SplitShard{Levels: 1})
	x.Until("the copy", func() bool { return x.Splits().CopiedBytes > 0 })
	x.Batch()
	if !x.split().Building {
		t.Fatal("setup: the split has ended")
	}
	return x, x.split().Names[1]
}

func (x *table) moveAway(keyspace []byte) {
	o, at := x.Control().Orders, directory.Position(keyspace)
	ranges := directory.Ranges{{Lo: at, Hi: at + 1}}
	o.Number, o.Move = o.Number+1, directory.Move{Number: 1, Source: 1, Target: 2, Ranges: ranges, Stage: directory.Copying}
	x.Witness(control.TopicOrders, o.Number, &o)
}
