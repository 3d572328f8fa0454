package exec

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

func (x *table) splitting() bool {
	_, pending := x.Control().Task()
	return pending
}

func TestLeavesCannotKeepASplitFromEnding(t *testing.T) {
	for name, slot := range map[string]func(x *table, leaf []byte){
		"dropped in every slot": func(x *table, leaf []byte) { x.try(leaf, kv.Drop{}) },
		"being restored": func(x *table, leaf []byte) {
			t := x.track()
			t.metered(leaf).DeleteKeyspace()
			t.setRestoreState(sha256.Sum256(leaf), control.RestoreState{Stage: control.Loading})
			x.saveUsage(t)
			x.batch()
		},
	} {
		t.Run(name, func(t *testing.T) {
			x := newTable(t, 5, 1<<20) // the old shard takes several slots to delete
			x.order(directory.SplitShard{Levels: 1})
			x.until("the switch", func() bool { return x.progress().stage == stageCleaning })
			for slots, leaf := 0, x.leaves(x.root)[0]; x.splitting(); slots++ {
				if slots == 20 {
					t.Fatal("the split does not end")
				}
				x.wall += 1000
				slot(x, leaf)
			}
		})
	}
}

func TestRewritesOfALargeRoleNarrowASplit(t *testing.T) {
	x := newTable(t, 3, 1<<20)
	x.expect(kv.CodeOK, x.root, kv.Access{Do: kv.RoleAdd, Role: "large"})
	grant := func(key []byte) kv.Op {
		return kv.Access{Do: kv.RoleGrant, Role: "large", Permission: kv.Permission{Interval: kv.Key(key), Read: true}}
	}
	for i := range 30 {
		x.expect(kv.CodeOK, x.root, grant(fmt.Append(bytes.Repeat([]byte("k"), 8000), i)))
	}
	x.order(directory.SplitShard{Levels: 2})
	x.until("the rows after the role", func() bool { return bytes.Compare(x.progress().copy.Cursor, []byte{9}) > 0 })
	rewrites := slices.Repeat([][]byte{grant([]byte("k")).Encode()}, 8) // more would end the request
	x.batch(x.next(x.root, 2, rewrites...), x.next(x.root, 2, rewrites...), x.next(x.root, 2, rewrites...), x.next(x.root, 2, rewrites...))
	if x.finish(); len(x.leaves(x.root)) != 2 || x.keyspaces() != 3 {
		t.Errorf("the split has made %d leaves, and left %d keyspaces", len(x.leaves(x.root)), x.keyspaces())
	}
}

// Without Lock, the shard keeps its header until its rows are deleted.
func TestDroppedShardDoesNotReturnInItsLeaves(t *testing.T) {
	x := newTable(t, 5, 100)
	x.order(directory.SplitShard{Levels: 1})
	x.until("the names", func() bool { return x.progress().stage == stageCopying })
	x.expect(kv.CodeOK, x.root, kv.Drop{})
	if x.finish(); x.keyspaces() != 1 || x.Splits().Switched != 0 {
		t.Errorf("%d keyspaces are left after %+v", x.keyspaces(), x.Splits())
	}
}

func TestOrderForAMissingShardSplitsNoOther(t *testing.T) {
	x := newTable(t, 5, 100)
	o := x.Control().Orders
	o.Number, o.Task = o.Number+1, directory.Split{{Key: directory.KeyOf(x.root) - 1, Levels: 1}}.Task(1)
	x.witness(control.TopicOrders, o.Number, &o)
	if x.finish(); x.splitting() || x.keyspaces() != 1 {
		t.Errorf("the order has left %d keyspaces", x.keyspaces())
	}
}

func TestNewShardsAreInTheRangesOfTheirGroup(t *testing.T) {
	x := &table{solo: newSolo(t, kv.Machine{}), header: newTable(t, 0, 0).header, numbers: map[string]uint64{}}
	x.root = []byte(x.header.RootNames()[0])
	const share = directory.Space / 64
	lo := directory.Position(x.root) / share * share
	x.Founding.Groups[0].Ranges = directory.Ranges{{Lo: lo, Hi: lo + share}}
	x.expect(kv.CodeOK, x.root, kv.InitShard{Header: x.header.Encode()})
	x.order(directory.SplitShard{Levels: 2})
	x.until("the switch", func() bool { return x.progress().stage == stageCleaning })
	for _, name := range x.progress().names {
		if _, served := x.Control().Serves(name); !served {
			t.Errorf("I19: the group does not serve %s", name)
		}
	}
}

func TestAbandonedSplitYieldsToItsShard(t *testing.T) {
	x := newTable(t, 200, 100)
	x.wall++ // so that the lease ends within an interval
	x.expect(kv.CodeOK, x.root, kv.Grant{ID: 1, TTL: kv.MinTTL})
	x.expect(kv.CodeOK, x.root, kv.Put{Key: []byte("key-leased"), Lease: 1})
	end := x.wall + 1000*kv.MinTTL
	for x.Due() < end { // without its checks, the lease would get the grace period of an outage
		x.wall = x.Due()
		x.batch()
	}
	x.wall = end - 1
	x.order(directory.SplitShard{Levels: 2})
	x.midCopy()
	x.order(directory.SplitShard{})
	before := x.keyspaces()
	x.wall++
	if keys := x.expect(kv.CodeOK, x.root, countAll).Reply.(kv.RangeReply).Count; keys != 200 || x.keyspaces() != before {
		t.Errorf("a slot with requests has deleted %d copies, and left %d keys", before-x.keyspaces(), keys)
	}
}

// shardless is a machine that has stopped to regard its keyspaces as shards.
type shardless struct{ kv.Machine }

func (shardless) Shard(machine.Rows) (machine.Shard, bool) { return nil, false }

func TestSplitEndsWhenItsKeyspaceIsNoShardAnyMore(t *testing.T) {
	x := midSplit(t)
	x.Machine = shardless{}
	if x.finish(); x.splitting() || x.keyspaces() != 1 || x.Splits().Abandoned != 1 {
		t.Errorf("%d keyspaces are left after %+v", x.keyspaces(), x.Splits())
	}
}
