package offline

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/loss"
	"github.com/tagma-db/tagma/internal/test/exectest"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

func requireRefusal(t *testing.T, m *Mending, reason string) {
	t.Helper()
	if err := m.Err(); !errors.Is(err, loss.ErrUnlistable) || !strings.Contains(err.Error(), reason) {
		t.Errorf("the error is %v, want one with %q", err, reason)
	}
}

// requireLost finishes a Mending that must list exactly some keys.
func requireLost(t *testing.T, m *Mending, want ...string) {
	t.Helper()
	var got []string
	for _, x := range m.Finish() {
		if x.Kind != loss.Other {
			got = append(got, string(x.Key))
		}
	}
	if m.Err() != nil || !slices.Equal(got, want) {
		t.Fatalf("the list has %q, want %q: %v", got, want, m.Err())
	}
}

func TestLossBesideATransaction(t *testing.T) {
	start := func() *table {
		x := newTable(t, 0, 0)
		x.Expect(kv.CodeOK, left, puts("lost", "old"))
		x.Expect(kv.CodeOK, right, puts("k", "old"))
		x.Lock(left, puts("k", "old"))()
		return x
	}
	guarded := kv.Txn{Compares: []kv.Compare{kv.ValueIs([]byte("lost"), []byte("old"))}, Then: puts("k", "new").Then}

	x := start()
	parts := x.Transaction(left, right, guarded, puts("k", "new"))
	x.Expect(kv.CodeOK, left, parts[0])
	m := x.loseKey(left, "lost")
	x.Expect(kv.CodeOK, right, parts[1]) // the part has voted before the loss
	x.Lock(left, puts("other", "new"))()
	requireLost(t, m, "lost")
	x.requireValue(left, "k", "new")
	x.requireValue(right, "k", "new")
	x.requireValue(left, "other", "new")

	x = start()
	m = x.loseKey(left, "lost")
	parts = x.Transaction(left, right, guarded, puts("k", "new"))
	x.Try(left, parts[0])
	requireRefusal(t, m, `"left" has lost data on which a transaction`)

	x = start()
	x.Lock(left, puts("k", "new"))
	m = x.loseKey(left, "lost")
	x.Try(left, guarded)
	requireRefusal(t, m, "on which a transaction")

	for _, row := range []string{"\xe0", "\xe1", "\xe2", "\xe4"} { // the head, the record, the part and the lock
		x = start()
		x.Lock(left, puts("k", "new"))
		requireRefusal(t, x.lose(left, partSessions, row), "unfinished transactions")
	}

	x = start()
	requireLost(t, x.lose(left, partSessions, "\xe0"))
	x.Lock(left, puts("k", "new"))()
	x.requireValue(left, "k", "new")

	x = start()
	m = x.lose(left, partSessions, "\xe0")
	x.Lock(left, puts("k", "new"))
	requireRefusal(t, m, "by which it accepts transactions")
}

func TestSplitOfADamagedShardWaitsForTheNewCluster(t *testing.T) {
	for name, damage := range map[string]func(x *table, child []byte) (m *Mending, lost []string){
		"the shard":           func(x *table, _ []byte) (*Mending, []string) { return x.loseKey(x.Root, "key7"), []string{"key7"} },
		"a copy":              func(x *table, child []byte) (*Mending, []string) { return x.lose(child, partMachine, "\x02"), nil },
		"the usage of a copy": func(x *table, child []byte) (*Mending, []string) { return x.lose(child, partSessions, "\x00"), nil },
	} {
		t.Run(name, func(t *testing.T) {
			x, child := midSplit(t)
			m, lost := damage(x, child)
			for i := range 30 {
				x.Wall += pastSplitInterval
				x.Expect(kv.CodeOK, x.Root, puts("key1", fmt.Sprint(i)))
			}
			requireLost(t, m, lost...)
			x.Finish()
			leaves, keys := x.leaves(x.Root), len(lost)
			for _, leaf := range leaves {
				keys += int(x.Expect(kv.CodeOK, leaf, countAll).Reply.(kv.RangeReply).Count)
			}
			if keys != 60 || len(leaves) != 2 || x.countKeyspaces() != 3 {
				t.Fatalf("%d leaves of %d keyspaces account for %d keys", len(leaves), x.countKeyspaces(), keys)
			}
			x.requireValue(leaves[x.Header.Side([]byte("key1"))], "key1", "29")
		})
	}
}

func TestLossIsRefusedIfTheSplitHadGoneOn(t *testing.T) {
	for name, later := range map[string]func(x *table, child []byte){
		"a write to a copy": func(x *table, child []byte) { x.Try(child, puts("key1", "new")) },
		"a write to a later child": func(x *table, _ []byte) {
			x.Try([]byte(x.Header.ChildName(x.Header.Child(0), 99)), puts("key1", "new"))
		},
		"a part":       func(x *table, _ []byte) { x.Lock(x.Root, puts("key1", "new")) },
		"another task": func(x *table, _ []byte) { x.Order(directory.SplitShard{Levels: 1}) },
		"a move":       func(x *table, _ []byte) { x.moveAway(left) },
	} {
		t.Run(name, func(t *testing.T) {
			x, child := midSplit(t)
			m := x.loseKey(x.Root, "key7")
			later(x, child)
			requireRefusal(t, m, beingSplit)
		})
	}
	x := newTable(t, 10, 10)
	m := x.loseKey(x.Root, "key7")
	x.Order(directory.SplitShard{Delete: true})
	requireRefusal(t, m, "operators deleted it")
}

func TestSplitThatBeginsAfterALossIsHeld(t *testing.T) {
	x := newTable(t, 10, 10)
	m := x.loseKey(x.Root, "key7")
	x.Order(directory.SplitShard{Levels: 1})
	for range 10 {
		x.Wall += pastSplitInterval
		x.Expect(kv.CodeOK, x.Root, puts("key1", "new"))
	}
	requireLost(t, m, "key7")
}

func TestLossInAShardThatHasSplitCostsNoKey(t *testing.T) {
	x := newTable(t, 10, 10)
	x.Order(directory.SplitShard{Levels: 1})
	x.Until("the switch", func() bool { return x.Splits().Switched == 1 })
	m, leaf := x.loseKey(x.Root, "key7"), x.leaves(x.Root)[x.Header.Side([]byte("key1"))]
	x.Expect(kv.CodeSplit, x.Root, puts("key1", "new"))
	x.Expect(kv.CodeOK, leaf, puts("key1", "new"))
	x.Finish()
	x.moveAway(left)
	requireLost(t, m)
	x.requireValue(leaf, "key1", "new")
}

func TestLossInAMovingKeyspaceIsRefused(t *testing.T) {
	for _, movesFirst := range []bool{false, true} {
		for _, moving := range [][]byte{left, right} {
			x := newTable(t, 0, 0)
			x.Expect(kv.CodeOK, left, puts("lost", "old"))
			if x.Expect(kv.CodeOK, right, puts("k", "old")); movesFirst {
				x.moveAway(moving)
			}
			m := x.loseKey(left, "lost")
			if !movesFirst {
				x.moveAway(moving)
			}
			if bytes.Equal(moving, left) {
				requireRefusal(t, m, `"left" was moving`)
			} else {
				requireLost(t, m, "lost")
			}
		}
	}
}

func TestReplayAdmitsNoWriteThatTheQuotaHasRefused(t *testing.T) {
	x := newTable(t, 0, 0)
	p := *x.Control().Policy
	p.Number, p.Settings.QuotaBytes = p.Number+1, 2000
	x.Witness(control.TopicPolicy, p.Number, &p)
	x.Expect(kv.CodeOK, left, puts("k", "old"))
	for range 2 {
		x.Expect(kv.CodeOK, left, puts("lost", string(make([]byte, 1200))))
	}
	m := x.loseKey(left, "k")
	x.Try(left, puts("refused", "new"))
	requireLost(t, m, "k", "refused")
	x.requireValue(left, "refused", "")
	x.Expect(kv.CodeOK, left, puts("k", "fits without the history"))
}

func TestReplayExpiresNoLeaseAfterAnotherIsLost(t *testing.T) {
	x := newTable(t, 0, 0)
	x.Expect(kv.CodeOK, left, kv.Grant{ID: 1, TTL: 10})
	x.Expect(kv.CodeOK, left, kv.Grant{ID: 2, TTL: 5})
	x.Expect(kv.CodeOK, left, kv.Put{Key: []byte("k"), Value: []byte("v"), Lease: 1})
	m := x.lose(left, partMachine, "\x04\x00\x00\x00\x00\x00\x00\x00\x02")
	for range 300 {
		x.Wall += 100
		x.Batch()
	}
	x.requireValue(left, "k", "v")
	if !slices.ContainsFunc(m.Finish(), func(x loss.Item) bool { return string(x.Key) == "k" }) {
		t.Error("the key is not listed")
	}
}

// Without a mender, the keyspace's loss.Mended is no loss.ExpiryGuard.
func TestReplayExpiresLeasesThatAreCertain(t *testing.T) {
	for _, mender := range []loss.Mender{kv.Machine{}.Mender(), nil} {
		x := newTable(t, 0, 0)
		x.Expect(kv.CodeOK, left, kv.Grant{ID: 1, TTL: 5})
		x.Expect(kv.CodeOK, left, kv.Put{Key: []byte("k"), Value: []byte("v"), Lease: 1})
		lo := append(prefixOf(left, partSessions), rowResult)
		m, err := x.offline().Mend(loss.Damage{Spans: []loss.Span{{Lo: lo, Hi: after(lo)}}}, mender, nil)
		if err != nil {
			t.Fatal(err)
		}
		for range 300 {
			x.Wall += 100
			x.Batch()
		}
		if x.version(left) != 3 {
			t.Errorf("with the mender %T, a put and an expiry have led to revision %d", mender, x.version(left))
		}
		requireLost(t, m)
	}
}

func TestLossDuringADeletionKeepsItsLock(t *testing.T) {
	x := newTable(t, 0, 0)
	x.Expect(kv.CodeOK, left, kv.Access{Do: kv.UserAdd, User: "ann"})
	x.Expect(kv.CodeOK, left, kv.Drop{Lock: true})
	m := x.lose(left, partMachine, "\x08")
	x.Finish()
	m.Finish()
	x.Expect(kv.CodeNoUser, left, puts("k", "v"))
}

func TestLossOfASessionRunsNoRequestTwice(t *testing.T) {
	x := newTable(t, 0, 0)
	first := x.Next(left, 2, puts("k", "first").Encode())
	x.Ask(first)
	m := x.lose(left, partSessions, string([]byte{rowSession}))
	x.Expect(kv.CodeOK, left, puts("k", "second"))
	x.Batch(first)
	requireLost(t, m)
	if x.Batch(first); x.version(left) != 3 {
		t.Errorf("I3: two puts have led to revision %d", x.version(left))
	}
}

// The session's record survives, and nothing says which of its results are gone.
func TestHiddenLossOfAResultRunsNoRequestTwice(t *testing.T) {
	x := newTable(t, 0, 0)
	first := x.Next(left, 2, puts("k", "first").Encode())
	x.Ask(first)
	lo := append(prefixOf(left, partSessions), rowResult)
	exectest.Lose(t, x.Executor, lo, "")
	m, err := x.offline().Mend(loss.Damage{Spans: []loss.Span{{Lo: lo, Hi: after(lo)}}}, kv.Machine{}.Mender(), nil)
	if err != nil {
		t.Fatal(err)
	}
	requireLost(t, m)
	if p := x.Ask(first); p.Status != message.Expired || x.version(left) != 2 {
		t.Errorf("I3: the repetition gets %v, and one put has led to revision %d", p.Status, x.version(left))
	}
}

func TestLossOfUnknownKeyspacesInAMoveIsRefused(t *testing.T) {
	x := newTable(t, 0, 0)
	x.moveAway(left)
	lo := prefixOf(right, partSessions)
	for _, span := range []loss.Span{{Lo: lo, Hi: loss.Next(lo)}, {Lo: prefixOf(left, 0)[:5], Hi: prefixOf(left, 0)[:9]}} {
		_, err := x.offline().Mend(loss.Damage{Spans: []loss.Span{span}}, kv.Machine{}.Mender(), nil)
		if refused := errors.Is(err, loss.ErrUnlistable); refused == bytes.Equal(span.Lo, lo) {
			t.Errorf("the loss of %x gives the error %v", span, err)
		}
	}
}

func TestCustomMachineKeepsItsDataIfOnlySessionsAreHidden(t *testing.T) {
	x := newTable(t, 0, 0)
	x.Ask(x.Next(left, 2, puts("k", "first").Encode()))
	lo := append(prefixOf(left, partSessions), rowResult)
	m, err := x.offline().Mend(loss.Damage{Spans: []loss.Span{{Lo: lo, Hi: after(lo)}}}, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	m.keyspaces[sha256.Sum256(left)].machine.Doubt(nil, machine.Call{})
	items := m.Finish()
	if x.version(left) != 2 || !slices.ContainsFunc(items, func(x loss.Item) bool { return strings.Contains(x.Name, "may be outdated") }) {
		t.Errorf("the keyspace has revision %d, and the list is %+v", x.version(left), items)
	}
}

func TestLossOfControlRowsBeforeTheDirectoryIsRefused(t *testing.T) {
	x := exectest.NewAt(t, kv.Machine{}, protocol.Oldest)
	x.Founding = nil
	d := loss.Damage{Rows: []loss.Row{{Key: append(prefixOf(pbft.ClusterKeyspace, partMachine), 0)}}}
	m := &Mending{of: New(x.Executor, x.State, nil), damage: d}
	if err := m.mendControl(x.Edit(), nil); !errors.Is(err, group.ErrControlLost) {
		t.Errorf("the error is %v", err)
	}
}

func TestOperationThatNeedsALostRowIsGivenUp(t *testing.T) {
	x := newTable(t, 0, 0)
	x.Expect(kv.CodeOK, left, puts("lost", "old"))
	m := x.loseKey(left, "lost")
	if r, answered := x.Try(left, kv.Put{Key: []byte("lost"), IgnoreValue: true}); answered {
		t.Errorf("the put is answered with %v", r.Code)
	}
	requireLost(t, m, "lost")
}

func TestGivingUpRecountsUsage(t *testing.T) {
	x := newTable(t, 0, 0)
	x.Expect(kv.CodeOK, left, puts("k", string(make([]byte, 5000))))
	lo := append(prefixOf(left, partSessions), rowSession)
	m, err := x.offline().Mend(loss.Damage{Spans: []loss.Span{{Lo: lo, Hi: loss.Next(lo)}}}, kv.Machine{}.Mender(), nil)
	if err != nil {
		t.Fatal(err)
	}
	old := message.Request{Keyspace: left, Session: exectest.SessionAt(x.Wall-2*x.Sessions.Expiry, 2), Number: 1}
	x.Batch(message.NewRequest(x.Epoch().Config, x.Client, old, [][]byte{puts("k", "new").Encode()}))
	requireLost(t, m, "k")
	rows, usage := x.Keyspace(left)
	want := 0
	rows.Scan(nil, nil, func(key, value []byte) bool {
		want += len(key) + len(value)
		return true
	})
	if usage.Bytes != int64(want) {
		t.Errorf("usage %d, want %d", usage.Bytes, want)
	}
}
