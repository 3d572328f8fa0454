package exec

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/lab/wideops"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// govern gives the client a right in the keyspace "k" and its tables, and sets the permanent keyspaces.
func (x *table) govern(right machine.Right, permanent directory.Permanent) {
	p := *x.Control().Policy
	p.Number, p.Permanent = p.Number+1, permanent
	p.Clients = []directory.Client{{Key: directorytest.Signer(2).Public(), Grants: []directory.Grant{{Keyspaces: "*", Right: right}}}}
	x.witness(control.TopicPolicy, p.Number, &p)
}

// passMillis orders the slots that fall due in some time.
func (x *table) passMillis(millis int64) {
	for end := x.wall + millis; x.wall < end; x.wall += 1000 {
		x.batch()
	}
}

// requireEntry requires that a version can be read at its revision, and that a watch from there begins with it.
func (x *table) requireEntry(keyspace []byte, entry kv.KV) {
	x.t.Helper()
	same := func(p kv.KV) bool { return p.Mod == entry.Mod && string(p.Value) == string(entry.Value) }
	found := x.expect(kv.CodeOK, keyspace, kv.Range{Interval: kv.Key(entry.Key), Revision: entry.Mod}).Reply.(kv.RangeReply)
	if now := x.expect(kv.CodeOK, keyspace, kv.Range{Interval: kv.Key(entry.Key)}).Reply.(kv.RangeReply); !slices.ContainsFunc(now.KVs, same) {
		x.t.Errorf("%s now has %+v, want %+v", keyspace, now.KVs, entry)
	}
	changes := x.expect(kv.CodeOK, keyspace, kv.Changes{From: kv.Position{Revision: entry.Mod}, To: entry.Mod}).Reply.(kv.ChangesReply)
	if !slices.ContainsFunc(found.KVs, same) || len(changes.Events) != 1 || !same(changes.Events[0].KV) {
		x.t.Errorf("%s has %+v and the changes %+v, want %+v", keyspace, found.KVs, changes.Events, entry)
	}
}

// The hostile key has admin, and sends every kind of operation. It can only add other keys.
func TestNoOperationErasesAPermanentEntry(t *testing.T) {
	x, entries := newTable(t, 0, 0), map[string][]kv.KV{}
	keyspaces := [][]byte{[]byte("k"), x.root}
	x.govern(machine.RightCreate, "k")
	for _, keyspace := range keyspaces {
		for i := range 3 {
			put := kv.Put{Key: fmt.Append(nil, "entry", i), Value: slices.Repeat([]byte("v"), 1+1000*i)}
			revision := x.expect(kv.CodeOK, keyspace, put).Revision
			entries[string(keyspace)] = append(entries[string(keyspace)], kv.KV{Key: put.Key, Value: put.Value, Mod: revision})
			x.expect(kv.CodeNoRight, keyspace, put)
		}
	}

	x.govern(machine.RightAdmin, "k")
	x.expect(kv.CodeOK, x.root, kv.SetRetention{Millis: kv.MinHistory})
	random := rand.New(rand.NewPCG(1, 2))
	for _, keyspace := range keyspaces {
		x.expect(kv.CodePermanent, keyspace, kv.Put{Key: []byte("entry0"), Value: []byte("forged")})
		x.expect(kv.CodePermanent, keyspace, kv.DeleteRange{Interval: kv.Prefix([]byte("entry"))})
		now := x.expect(kv.CodeOK, keyspace, kv.Put{Key: []byte("other")}).Revision
		x.expect(kv.CodeOK, keyspace, kv.Access{Do: kv.UserAdd, User: kv.Root, Secret: kv.Secret{Key: x.client.Public()}})
		x.expect(kv.CodeOK, keyspace, kv.Access{Do: kv.UserGrant, User: kv.Root, Role: kv.Root})
		for _, op := range []kv.Op{kv.Compact{Revision: now}, kv.Drop{}, kv.Skip{Revision: now + 9}, kv.Replay{Revision: now + 9},
			kv.CheckErase(), kv.Access{Do: kv.AccessEnable}} {
			x.expect(kv.CodePermanent, keyspace, op)
			x.expect(kv.CodePermanent, keyspace, kv.As{User: kv.Root, Op: op})
		}
		for lead := range wideops.Kinds() {
			habit := wideops.New(wideops.Options{Client: x.client.Public(), Prefix: "k", Lead: lead, RequestBytes: 1, Choose: func(n int) int { return random.IntN(min(n, 2)) }})
			for range 3 {
				x.try(keyspace, habit.Next(x.wall).Ops[0])
			}
		}
	}
	x.expect(kv.CodePermanent, x.root, kv.InShard{Op: kv.Drop{}, EvenIfSplit: true})
	x.passMillis(30_000)
	x.batch(x.rollback(1))

	for _, keyspace := range keyspaces {
		for _, entry := range entries[string(keyspace)] {
			x.requireEntry(keyspace, entry)
		}
	}
}

// The grants at the time of the prepare decide whether an entry is final.
func TestPartCreatesAPermanentEntry(t *testing.T) {
	x := newTable(t, 0, 0)
	x.govern(machine.RightCreate, directory.Permanent(left))
	commit := x.lock(left, puts("created", ""))
	x.govern(machine.RightAdmin, directory.Permanent(left))
	commit()
	x.lock(left, puts("written", ""))()
	x.expect(kv.CodePermanent, left, puts("created", "forged"))
	x.expect(kv.CodeOK, left, puts("written", "again"))
}

func TestPermanentShardKeepsItsHistoryThroughASplitUntilThatIsLifted(t *testing.T) {
	x := newTable(t, 0, 0)
	x.govern(machine.RightAdmin, "")
	x.expect(kv.CodeOK, x.root, kv.SetRetention{Millis: kv.MinHistory})
	first := x.expect(kv.CodeOK, x.root, kv.Put{Key: []byte("a")}).Revision // which schedules a compaction
	x.govern(machine.RightAdmin, "k/tables/t/*")
	x.expect(kv.CodeOK, x.root, kv.Put{Key: []byte("a")})
	x.order(directory.SplitShard{Levels: 1})
	x.finish()
	x.passMillis(5000)
	past, leaves := kv.Range{Interval: kv.Key([]byte("a")), Revision: first}, x.leaves(x.root)
	if len(leaves) != 2 {
		t.Fatalf("the leaves are %q", leaves)
	}
	for _, leaf := range leaves {
		x.expect(kv.CodeOK, leaf, past)
		x.expect(kv.CodePermanent, leaf, kv.Compact{Revision: first + 1})
	}
	x.govern(machine.RightAdmin, "")
	x.expect(kv.CodeOK, leaves[0], kv.Sweep{}) // any request makes an idle shard look at its period
	x.passMillis(5000)
	x.expect(kv.CodeCompacted, leaves[0], past)
}

func TestRecoveryCompactsNoPermanentKeyspace(t *testing.T) {
	x := newTable(t, 0, 0)
	x.govern(machine.RightAdmin, "k/tables/t/*")
	for range 2 {
		x.expect(kv.CodeOK, x.root, kv.Put{Key: []byte("a")})
		x.expect(kv.CodeOK, []byte("k"), kv.Put{Key: []byte("a")})
	}
	x.bump(kv.Machine{}, machine.Bump{By: 100, Compact: true}, protocol.Newest)
	past := kv.Range{Interval: kv.Key([]byte("a")), Revision: 2}
	x.expect(kv.CodeOK, x.root, past)
	x.expect(kv.CodeCompacted, []byte("k"), past)
}

// The commit decodes the stored writes under the limit of an operation, so they must be no longer than the part.
func TestLargestPartOfCreatedEntriesCommits(t *testing.T) {
	x := newTable(t, 0, 0)
	x.govern(machine.RightCreate, "k")
	var part kv.Txn
	for i := range kv.OpCeiling/kv.MaxKey - 2 {
		part.Then = append(part.Then, kv.Put{Key: fmt.Appendf(nil, "%08d", i), Value: make([]byte, kv.MaxKey-8)})
	}
	_, parts := x.transaction(x.root, right, part, kv.Txn{})
	x.expect(kv.CodeOK, x.root, kv.InShard{Op: parts[0]})
	x.expect(kv.CodeOK, right, parts[1])
	x.govern(machine.RightAdmin, "k")
	x.expect(kv.CodePermanent, x.root, part.Then[len(part.Then)-1])
}

func TestElseOfAPartCreatesAPermanentEntry(t *testing.T) {
	x := newTable(t, 0, 0)
	x.govern(machine.RightCreate, directory.Permanent(left))
	x.lock(left, kv.Txn{Compares: []kv.Compare{kv.ModIs([]byte("missing"), 9)}, Else: puts("created", "true").Then})()
	x.govern(machine.RightAdmin, directory.Permanent(left))
	x.requireValue(left, "created", "true")
	x.expect(kv.CodePermanent, left, puts("created", "forged"))
}
