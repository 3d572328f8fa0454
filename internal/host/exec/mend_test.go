package exec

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
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/loss"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// lose deletes the rows with a prefix in one part of a keyspace, and mends the state. Later slots are then a replay.
func (l *solo) lose(keyspace []byte, part byte, prefixes ...string) *Mending {
	l.t.Helper()
	var d loss.Damage
	rows := l.track().scope(keyspace, part)
	rows.Scan(nil, nil, func(key, value []byte) bool {
		if slices.ContainsFunc(prefixes, func(p string) bool { return bytes.HasPrefix(key, []byte(p)) }) {
			d.Rows = append(d.Rows, loss.Row{Key: slices.Concat(rows.prefix, key), Digest: sha256.Sum256(value), Length: len(value)})
		}
		return true
	})
	if len(d.Rows) == 0 {
		l.t.Fatalf("%s has no row that begins with %q", keyspace, prefixes)
	}
	for _, r := range d.Rows {
		rows.Delete(r.Key[len(rows.prefix):])
	}
	m, err := l.Mend(d, kv.Machine{}.Mender(), nil, func() {})
	if err != nil && !errors.Is(err, loss.ErrUnlistable) {
		l.t.Fatal(err)
	}
	return m
}

func (l *solo) loseKey(keyspace []byte, key string) *Mending {
	l.t.Helper()
	return l.lose(keyspace, partMachine, "\x02"+key+"\x00")
}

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

type idle struct{}

func (idle) Execute(machine.Rows, machine.Call) []byte    { return nil }
func (idle) CommitPart(machine.Rows, machine.Call, int64) {}
func (idle) LeavesOutcome([]byte) bool                    { return false }
func (idle) PartLinks(_, _ []byte) int                    { return 0 }

func TestMendingHooksCostARunningGroupNothing(t *testing.T) {
	x := newSolo(t, idle{})
	slot, q := x.track(), x.request(1, 1, "op")
	rows := slot.scope(q.Keyspace, partMachine)
	allocs := testing.AllocsPerRun(10, func() {
		k := x.mending.keyspace(slot, q.Keyspace)
		x.mending.admitted(slot, k, q, &session{})
		k.execute(idle{}, rows, machine.Call{})
		k.commitPart(idle{}, rows, machine.Call{}, 0)
		x.mending.holdsSplit(nil)
		x.mending.review(slot, nil)
	})
	if allocs != 0 || slot.cost != 0 {
		t.Errorf("they make %v allocations, and cost %d", allocs, slot.cost)
	}
}

func TestLossBesideATransaction(t *testing.T) {
	start := func() *table {
		x := newTable(t, 0, 0)
		x.expect(kv.CodeOK, left, puts("lost", "old"))
		x.expect(kv.CodeOK, right, puts("k", "old"))
		x.lock(left, puts("k", "old"))()
		return x
	}
	guarded := kv.Txn{Compares: []kv.Compare{kv.ValueIs([]byte("lost"), []byte("old"))}, Then: puts("k", "new").Then}

	x := start()
	_, parts := x.transaction(left, right, guarded, puts("k", "new"))
	x.expect(kv.CodeOK, left, parts[0])
	m := x.loseKey(left, "lost")
	x.expect(kv.CodeOK, right, parts[1]) // the part has voted before the loss
	x.lock(left, puts("other", "new"))()
	requireLost(t, m, "lost")
	x.requireValue(left, "k", "new")
	x.requireValue(right, "k", "new")
	x.requireValue(left, "other", "new")

	x = start()
	m = x.loseKey(left, "lost")
	_, parts = x.transaction(left, right, guarded, puts("k", "new"))
	x.try(left, parts[0])
	requireRefusal(t, m, `"left" has lost data on which a transaction`)

	x = start()
	x.lock(left, puts("k", "new"))
	m = x.loseKey(left, "lost")
	x.try(left, guarded)
	requireRefusal(t, m, "on which a transaction")

	for _, row := range []string{"\xe0", "\xe1", "\xe2", "\xe4"} { // the head, the record, the part and the lock
		x = start()
		x.lock(left, puts("k", "new"))
		requireRefusal(t, x.lose(left, partSessions, row), "unfinished transactions")
	}

	x = start()
	requireLost(t, x.lose(left, partSessions, "\xe0"))
	x.lock(left, puts("k", "new"))()
	x.requireValue(left, "k", "new")

	x = start()
	m = x.lose(left, partSessions, "\xe0")
	x.lock(left, puts("k", "new"))
	requireRefusal(t, m, "by which it accepts transactions")
}

func midSplit(t *testing.T) (x *table, child []byte) {
	x = newTable(t, 60, 100)
	x.order(directory.SplitShard{Levels: 1})
	x.midCopy()
	x.batch()
	return x, x.progress().names[1]
}

func TestSplitOfADamagedShardWaitsForTheNewCluster(t *testing.T) {
	for name, damage := range map[string]func(x *table, child []byte) (m *Mending, lost []string){
		"the shard":           func(x *table, _ []byte) (*Mending, []string) { return x.loseKey(x.root, "key7"), []string{"key7"} },
		"a copy":              func(x *table, child []byte) (*Mending, []string) { return x.lose(child, partMachine, "\x02"), nil },
		"the usage of a copy": func(x *table, child []byte) (*Mending, []string) { return x.lose(child, partSessions, "\x00"), nil },
	} {
		t.Run(name, func(t *testing.T) {
			x, child := midSplit(t)
			m, lost := damage(x, child)
			for i := range 30 {
				x.wall += splitInterval
				x.expect(kv.CodeOK, x.root, puts("key1", fmt.Sprint(i)))
			}
			requireLost(t, m, lost...)
			x.finish()
			leaves, keys := x.leaves(x.root), len(lost)
			for _, leaf := range leaves {
				keys += int(x.expect(kv.CodeOK, leaf, countAll).Reply.(kv.RangeReply).Count)
			}
			if keys != 60 || len(leaves) != 2 || x.keyspaces() != 3 {
				t.Fatalf("%d leaves of %d keyspaces account for %d keys", len(leaves), x.keyspaces(), keys)
			}
			x.requireValue(leaves[x.header.Side([]byte("key1"))], "key1", "29")
		})
	}
}

func TestLossIsRefusedIfTheSplitHadGoneOn(t *testing.T) {
	for name, later := range map[string]func(x *table, child []byte){
		"a write to a copy": func(x *table, child []byte) { x.try(child, puts("key1", "new")) },
		"a write to a later child": func(x *table, _ []byte) {
			x.try([]byte(x.header.ChildName(x.header.Child(0), 99)), puts("key1", "new"))
		},
		"a part":       func(x *table, _ []byte) { x.lock(x.root, puts("key1", "new")) },
		"another task": func(x *table, _ []byte) { x.order(directory.SplitShard{Levels: 1}) },
		"a move":       func(x *table, _ []byte) { x.moveAway(left) },
	} {
		t.Run(name, func(t *testing.T) {
			x, child := midSplit(t)
			m := x.loseKey(x.root, "key7")
			later(x, child)
			requireRefusal(t, m, beingSplit)
		})
	}
	x := newTable(t, 10, 10)
	m := x.loseKey(x.root, "key7")
	x.order(directory.SplitShard{Delete: true})
	requireRefusal(t, m, "operators deleted it")
}

func TestSplitThatBeginsAfterALossIsHeld(t *testing.T) {
	x := newTable(t, 10, 10)
	m := x.loseKey(x.root, "key7")
	x.order(directory.SplitShard{Levels: 1})
	for range 10 {
		x.wall += splitInterval
		x.expect(kv.CodeOK, x.root, puts("key1", "new"))
	}
	requireLost(t, m, "key7")
}

func TestLossInAShardThatHasSplitCostsNoKey(t *testing.T) {
	x := newTable(t, 10, 10)
	x.order(directory.SplitShard{Levels: 1})
	x.until("the switch", func() bool { return x.progress().stage == stageCleaning })
	m, leaf := x.loseKey(x.root, "key7"), x.leaves(x.root)[x.header.Side([]byte("key1"))]
	x.expect(kv.CodeSplit, x.root, puts("key1", "new"))
	x.expect(kv.CodeOK, leaf, puts("key1", "new"))
	x.finish()
	x.moveAway(left)
	requireLost(t, m)
	x.requireValue(leaf, "key1", "new")
}

func (x *table) moveAway(keyspace []byte) {
	o, at := x.Control().Orders, directory.Position(keyspace)
	o.Number, o.Move = o.Number+1, directory.Move{Number: 1, Source: 1, Target: 2, Ranges: directory.Ranges{{Lo: at, Hi: at + 1}}, Stage: directory.Copying}
	x.witness(control.TopicOrders, o.Number, &o)
}

func TestLossInAMovingKeyspaceIsRefused(t *testing.T) {
	for _, movesFirst := range []bool{false, true} {
		for _, moving := range [][]byte{left, right} {
			x := newTable(t, 0, 0)
			x.expect(kv.CodeOK, left, puts("lost", "old"))
			if x.expect(kv.CodeOK, right, puts("k", "old")); movesFirst {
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

func TestLossDuringAStagedRestore(t *testing.T) {
	space := []byte("space")
	l := newUploaded(t)
	m := l.lose(space, partSessions, "\xf3")
	requireLost(t, m)
	l.require("key", "newer")

	l = newUploaded(t)
	m = l.lose(space, partSessions, "\xf3")
	l.phases(directory.RestoreChecking)
	requireRefusal(t, m, beingRestored)

	for _, rows := range [][]string{{"\xf2"}, {"\xf3"}, {"\x00", "\xf2"}} {
		l = newUploaded(t)
		l.phases(directory.RestoreChecking, directory.RestoreClosing)
		requireRefusal(t, l.lose(space, partSessions, rows...), beingRestored)
	}

	l = newUploaded(t)
	l.phases(directory.RestoreChecking, directory.RestoreClosing)
	m = l.lose(space, partSessions, "\x00")
	l.require("key", "refused")
	l.phases(directory.RestoreSwitching)
	requireLost(t, m)
	l.require("key", "saved")

	l = newUploaded(t)
	m = l.loseKey(space, "key")
	l.phases(directory.RestoreChecking, directory.RestoreClosing, directory.RestoreSwitching)
	requireRefusal(t, m, beingRestored)

	for part, row := range map[byte]string{partMachine: "", partSessions: "\xf0"} {
		l = newRestoring(t)
		l.step(l.operator, l.begin, "")
		l.load(l.pages[:len(l.pages)-1])
		requireRefusal(t, l.lose(space, part, row), beingRestored)
	}
}

func TestReplayAdmitsNoWriteThatTheQuotaHasRefused(t *testing.T) {
	x := newTable(t, 0, 0)
	p := *x.Control().Policy
	p.Number, p.Settings.QuotaBytes = p.Number+1, 2000
	x.witness(control.TopicPolicy, p.Number, &p)
	x.expect(kv.CodeOK, left, puts("k", "old"))
	for range 2 {
		x.expect(kv.CodeOK, left, puts("lost", string(make([]byte, 1200))))
	}
	m := x.loseKey(left, "k")
	x.try(left, puts("refused", "new"))
	requireLost(t, m, "k", "refused")
	x.requireValue(left, "refused", "")
	x.expect(kv.CodeOK, left, puts("k", "fits without the history"))
}

func TestGivingUpPostponesNoRequest(t *testing.T) {
	x := newTable(t, 0, 0)
	x.expect(kv.CodeOK, left, puts("lost", "old"))
	m := x.loseKey(left, "lost")
	slot := x.track()
	rows := slot.metered(left)
	op, before := kv.Put{Key: []byte("lost"), IgnoreValue: true}, slot.cost
	if _, status := m.keyspace(slot, left).execute(x.Machine, rows, machine.Call{Op: op.Encode(), Protocol: x.Protocol()}); status != message.Refused || slot.cost != before {
		t.Errorf("the status is %v, and the cost %d", status, slot.cost-before)
	}
}

func TestReplayExpiresNoLeaseAfterAnotherIsLost(t *testing.T) {
	x := newTable(t, 0, 0)
	x.expect(kv.CodeOK, left, kv.Grant{ID: 1, TTL: 10})
	x.expect(kv.CodeOK, left, kv.Grant{ID: 2, TTL: 5})
	x.expect(kv.CodeOK, left, kv.Put{Key: []byte("k"), Value: []byte("v"), Lease: 1})
	m := x.lose(left, partMachine, "\x04\x00\x00\x00\x00\x00\x00\x00\x02")
	for range 300 {
		x.wall += 100
		x.batch()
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
		x.expect(kv.CodeOK, left, kv.Grant{ID: 1, TTL: 5})
		x.expect(kv.CodeOK, left, kv.Put{Key: []byte("k"), Value: []byte("v"), Lease: 1})
		lo := slices.Concat(x.track().scope(left, partSessions).prefix, []byte{rowResult})
		m, err := x.Mend(loss.Damage{Spans: []loss.Span{{Lo: lo, Hi: after(lo)}}}, mender, nil, func() {})
		if err != nil {
			t.Fatal(err)
		}
		for range 300 {
			x.wall += 100
			x.batch()
		}
		if x.Version(left) != 3 {
			t.Errorf("with the mender %T, a put and an expiry have led to revision %d", mender, x.Version(left))
		}
		requireLost(t, m)
	}
}

// neverExpires is a machine whose expiries cost nothing.
type neverExpires struct{ kv.Machine }

func (neverExpires) Expire(machine.Rows, int64) {}

// The old group has not paid for the guard, so its cost would defer expiries that have happened.
func TestGuardOfAnExpiryCostsNothing(t *testing.T) {
	x := newTable(t, 0, 0)
	x.expect(kv.CodeOK, left, kv.Grant{ID: 1, TTL: 10})
	x.expect(kv.CodeOK, left, kv.Grant{ID: 2, TTL: 5})
	m := x.lose(left, partMachine, "\x04\x00\x00\x00\x00\x00\x00\x00\x02")
	slot := x.track()
	rows := slot.metered(left)
	before := slot.cost
	m.keyspace(slot, left).expire(neverExpires{}, rows, x.wall+60_000)
	if slot.written() == 0 || slot.cost != before {
		t.Errorf("the guard has written %d bytes, and cost %d", slot.written(), slot.cost-before)
	}
}

func TestLossDuringADeletionKeepsItsLock(t *testing.T) {
	x := newTable(t, 0, 0)
	x.expect(kv.CodeOK, left, kv.Access{Do: kv.UserAdd, User: "ann"})
	x.expect(kv.CodeOK, left, kv.Drop{Lock: true})
	m := x.lose(left, partMachine, "\x08")
	x.finish()
	m.Finish()
	x.expect(kv.CodeNoUser, left, puts("k", "v"))
}

func TestLossOfASessionRunsNoRequestTwice(t *testing.T) {
	x := newTable(t, 0, 0)
	first := x.next(left, 2, puts("k", "first").Encode())
	x.ask(first)
	m := x.lose(left, partSessions, string([]byte{rowSession}))
	x.expect(kv.CodeOK, left, puts("k", "second"))
	x.batch(first)
	requireLost(t, m)
	if x.batch(first); x.Version(left) != 3 {
		t.Errorf("I3: two puts have led to revision %d", x.Version(left))
	}
}

// The session's record survives, and nothing says which of its results are gone.
func TestHiddenLossOfAResultRunsNoRequestTwice(t *testing.T) {
	x := newTable(t, 0, 0)
	first := x.next(left, 2, puts("k", "first").Encode())
	x.ask(first)
	rows := x.track().scope(left, partSessions)
	rows.Delete(resultKey(first, first.Number))
	lo := slices.Concat(rows.prefix, []byte{rowResult})
	m, err := x.Mend(loss.Damage{Spans: []loss.Span{{Lo: lo, Hi: after(lo)}}}, kv.Machine{}.Mender(), nil, func() {})
	if err != nil {
		t.Fatal(err)
	}
	requireLost(t, m)
	if p := x.ask(first); p.Status != message.Expired || x.Version(left) != 2 {
		t.Errorf("I3: the repetition gets %v, and one put has led to revision %d", p.Status, x.Version(left))
	}
}

func TestLossOfUnknownKeyspacesInAMoveIsRefused(t *testing.T) {
	x := newTable(t, 0, 0)
	x.moveAway(left)
	lo := prefixOf(sha256.Sum256(right), partSessions)
	for _, span := range []loss.Span{{Lo: lo, Hi: loss.Next(lo)}, {Lo: prefixOf(sha256.Sum256(left), 0)[:5], Hi: prefixOf(sha256.Sum256(left), 0)[:9]}} {
		_, err := x.Mend(loss.Damage{Spans: []loss.Span{span}}, kv.Machine{}.Mender(), nil, func() {})
		if refused := errors.Is(err, loss.ErrUnlistable); refused == bytes.Equal(span.Lo, lo) {
			t.Errorf("the loss of %x gives the error %v", span, err)
		}
	}
}

func TestLossOfControlRowsBeforeTheDirectoryIsRefused(t *testing.T) {
	x := newSoloAt(t, kv.Machine{}, protocol.Oldest)
	x.Founding = nil
	d := loss.Damage{Rows: []loss.Row{{Key: append(prefixOf(internalHashes[1], partMachine), rowConfiguration)}}}
	m := &Mending{x: x.Executor, damage: d}
	if err := m.mendControl(x.track(), nil); !errors.Is(err, group.ErrControlLost) {
		t.Errorf("the error is %v", err)
	}
}

func TestGivingUpRecountsUsage(t *testing.T) {
	x := newTable(t, 0, 0)
	x.expect(kv.CodeOK, left, puts("k", string(make([]byte, 5000))))
	lo := append(prefixOf(sha256.Sum256(left), partSessions), rowSession)
	m, err := x.Mend(loss.Damage{Spans: []loss.Span{{Lo: lo, Hi: loss.Next(lo)}}}, kv.Machine{}.Mender(), nil, func() {})
	if err != nil {
		t.Fatal(err)
	}
	q := x.next(left, 2, puts("k", "new").Encode())
	m.admitted(x.track(), m.keyspace(x.track(), left), q, &session{fresh: true, status: message.Expired, verdict: verdictError})
	requireLost(t, m, "k")
	u := x.track().readUsage(sha256.Sum256(left))
	got := u.bytes
	if recount(x.track(), u); got != u.bytes {
		t.Errorf("usage %d, want %d", got, u.bytes)
	}
}

func TestCustomMachineKeepsItsDataIfOnlySessionsAreHidden(t *testing.T) {
	x := newTable(t, 0, 0)
	x.ask(x.next(left, 2, puts("k", "first").Encode()))
	lo := slices.Concat(x.track().scope(left, partSessions).prefix, []byte{rowResult})
	m, err := x.Mend(loss.Damage{Spans: []loss.Span{{Lo: lo, Hi: after(lo)}}}, nil, nil, func() {})
	if err != nil {
		t.Fatal(err)
	}
	m.keyspaces[sha256.Sum256(left)].machine.Doubt(nil, machine.Call{})
	items := m.Finish()
	if x.Version(left) != 2 || !slices.ContainsFunc(items, func(x loss.Item) bool { return strings.Contains(x.Name, "may be outdated") }) {
		t.Errorf("the keyspace has revision %d, and the list is %+v", x.Version(left), items)
	}
}
