package exec

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/kv"
)

var left, right = []byte("left"), []byte("right")

func puts(key, value string) kv.Txn {
	return kv.Txn{Then: []kv.Op{kv.Put{Key: []byte(key), Value: []byte(value)}}}
}

func get(key string) kv.Range { return kv.Range{Interval: kv.Key([]byte(key))} }

// transaction returns the parts of one over two keyspaces, of which the first coordinates.
func (x *table) transaction(first, second []byte, a, b kv.Txn) (m *twophase.Manifest, parts [2]kv.Prepare) {
	m = &twophase.Manifest{Client: x.client.Public(), Nonce: [2]uint64{x.state.Seq}, Deadline: x.wall + twophase.Window,
		Parts: []twophase.Member{{Keyspace: string(first), Digest: sha256.Sum256(a.Encode())}, {Keyspace: string(second), Digest: sha256.Sum256(b.Encode())}}}
	return m, [2]kv.Prepare{{Manifest: m.Encode(), Part: a}, {Manifest: m.Encode(), Part: b}}
}

// lock prepares a part, and returns what commits it.
func (x *table) lock(keyspace []byte, part kv.Txn) (commit func()) {
	x.t.Helper()
	_, parts := x.transaction(keyspace, right, part, kv.Txn{})
	x.expect(kv.CodeOK, keyspace, parts[0])
	return func() { x.t.Helper(); x.expect(kv.CodeOK, right, parts[1]) }
}

func (x *table) requireValue(keyspace []byte, key, want string) {
	x.t.Helper()
	var got string
	if pairs := x.expect(kv.CodeOK, keyspace, get(key)).Reply.(kv.RangeReply).KVs; len(pairs) > 0 {
		got = string(pairs[0].Value)
	}
	if got != want {
		x.t.Fatalf("%s in %s is %q; want %q", key, keyspace, got, want)
	}
}

func randomBranch(r *rand.Rand) (ops []kv.Op) {
	var written [4]byte
	for range r.IntN(7) {
		switch k := r.IntN(len(written)); {
		case r.IntN(2) == 0:
			ops = append(ops, kv.Range{Interval: kv.Key([]byte{byte(k)}), KeysOnly: r.IntN(4) == 0, CountOnly: r.IntN(4) == 0})
		case r.IntN(3) == 0 && written[k] != 'p':
			ops, written[k] = append(ops, kv.DeleteRange{Interval: kv.Key([]byte{byte(k)}), PrevKV: r.IntN(2) == 0}), 'd'
		case written[k] == 0:
			ops, written[k] = append(ops, kv.Put{Key: []byte{byte(k)}, Value: bytes.Repeat([]byte{byte(r.Uint32())}, 1+r.IntN(1000)), PrevKV: r.IntN(2) == 0}), 'p'
		}
	}
	return ops
}

func TestAPartActsAndAnswersLikeAnOrdinaryTransaction(t *testing.T) {
	x, r, plain := newTable(t, 0, 0), rand.New(rand.NewPCG(1, 2)), []byte("plain")
	for range 300 {
		op := kv.Txn{Compares: []kv.Compare{kv.Absent([]byte{byte(r.IntN(6))})}, Then: randomBranch(r), Else: randomBranch(r)}
		before := x.version(plain)
		want := x.expect(kv.CodeOK, plain, op).Reply.(kv.TxnReply)
		for _, reply := range want.Replies {
			if found, _ := reply.(kv.RangeReply); len(found.KVs) > 0 && found.KVs[0].Mod > int64(before) {
				own := &found.KVs[0]
				if own.Mod = 0; own.Version == 1 {
					own.Create = 0
				}
			}
		}
		names, order := [2][]byte{left, right}, r.IntN(2)
		_, parts := x.transaction(left, right, op, kv.Txn{})
		if r.IntN(2) == 0 {
			_, parts = x.transaction(right, left, kv.Txn{}, op)
			parts[0], parts[1] = parts[1], parts[0]
		}
		var results [2]kv.Result
		for _, i := range []int{order, 1 - order} {
			results[i] = x.expect(kv.CodeOK, names[i], parts[i])
		}
		changed := slices.ContainsFunc(x.out.Changed, func(name []byte) bool { return bytes.Equal(name, left) })
		reply := results[0].Reply.(kv.PrepareReply)
		if got := (kv.TxnReply{Succeeded: reply.Holds, Replies: map[bool][]kv.Reply{true: reply.Then, false: reply.Else}[reply.Holds]}); !reflect.DeepEqual(got, want) {
			t.Fatalf("%+v is answered with\n%+v; want\n%+v", op, got, want)
		}
		all := kv.Range{Interval: kv.Interval{Key: []byte{0}, End: []byte{0}}}
		if !reflect.DeepEqual(x.expect(kv.CodeOK, left, all), x.expect(kv.CodeOK, plain, all)) || kv.Changed(want) && !changed {
			t.Fatalf("I20: %+v has another effect as a part, or wakes no watcher", op)
		}
	}
	if counts := x.Transactions(); counts != (twophase.Counts{Commits: 300}) || len(x.TakeNotices()) > 0 || x.NextOpenLedger("") != nil {
		t.Errorf("transactions within the group leave %+v, notices or records", counts)
	}
	x.wall = x.Due()
	x.batch()
	if x.Due() != 0 || x.track().readUsage(sha256.Sum256(left)).transacts {
		t.Errorf("I10: after the retention, the group is due again at %d", x.Due())
	}
}

func TestWhatWaitsForALock(t *testing.T) {
	x := newTable(t, 0, 0)
	x.expect(kv.CodeOK, left, puts("w", "old"))
	commit := x.lock(left, kv.Txn{Compares: []kv.Compare{kv.Absent([]byte("r"))}, Then: puts("w", "new").Then})
	everything := kv.Interval{Key: []byte{0}, End: []byte{0}}
	for i, op := range []kv.Op{get("r"), get("x"), kv.Range{Interval: everything, Revision: 2}, kv.Changes{To: 2}, kv.Barrier{Keys: kv.Key([]byte("r"))}, puts("x", ""),
		get("w"), kv.Range{Interval: everything, CountOnly: true}, kv.Barrier{Keys: everything}, kv.Txn{Compares: []kv.Compare{kv.Absent([]byte("w"))}},
		puts("r", ""), kv.Txn{Else: []kv.Op{puts("w", "")}}, kv.DeleteRange{Interval: kv.Prefix([]byte("r"))}, kv.Drop{},
		kv.Replay{Events: []kv.Event{{Deleted: true, KV: kv.KV{Key: []byte("r"), Mod: 9}}}, Revision: 9}} {
		waits := i >= 6
		if _, answered := x.try(left, op); answered == waits {
			t.Errorf("I21: %+v is answered: %t", op, answered)
		}
		a, _ := x.reads().Read(&pbft.DueRead{Reading: pbft.Reading{Client: x.client.Public(), Read: &message.Read{Keyspace: left, Ops: [][]byte{op.Encode()}}}}, 0)
		if kv.ReadOnly(op) && (a.Items[0].Kind == message.ReadRetry) != waits {
			t.Errorf("I21: unordered, %+v is answered with kind %d", op, a.Items[0].Kind)
		}
	}
	commit()
	x.requireValue(left, "w", "new")
}

func TestRefusedPartsLeaveNothing(t *testing.T) {
	x := newTable(t, 0, 0)
	large := string(make([]byte, kv.MaxPayload/2))
	for _, op := range []kv.Op{kv.Grant{ID: 1, TTL: 60}, kv.Put{Key: []byte("leased"), Lease: 1}, puts("a", large), puts("b", large)} {
		x.expect(kv.CodeOK, left, op)
	}
	for _, c := range []struct {
		want kv.Code
		part kv.Txn
	}{
		{kv.CodeAnswerTooLarge, kv.Txn{Then: []kv.Op{get("leased"), get("a"), get("b")}}},
		{kv.CodeKeyNotFound, kv.Txn{Then: []kv.Op{kv.Put{Key: []byte("k"), IgnoreValue: true}}}},
		{kv.CodeKeyNotFound, kv.Txn{Else: []kv.Op{kv.Put{Key: []byte("k"), IgnoreLease: true}}}},
		{kv.CodeAnswerTooLarge, kv.Txn{Then: []kv.Op{get("a")}, Else: []kv.Op{get("b")}}},
		{kv.CodeTooLarge, puts("k", large+large)},
		{kv.CodeTooManyOps, kv.Txn{Then: slices.Repeat([]kv.Op{get("k")}, kv.MaxTxnOps+1)}},
		{kv.CodeNotFlat, kv.Txn{Then: []kv.Op{kv.Put{Key: []byte("k"), Lease: 1}}}},
		{kv.CodeNotFlat, kv.Txn{Else: []kv.Op{kv.Txn{}}}},
		{kv.CodeNotFlat, kv.Txn{Else: []kv.Op{kv.DeleteRange{Interval: kv.Prefix([]byte("k"))}}}},
		{kv.CodeNotFlat, kv.Txn{Else: []kv.Op{kv.Range{Interval: kv.Key([]byte("k")), Revision: 1}}}},
		{kv.CodeNotFlat, kv.Txn{Compares: []kv.Compare{{Interval: kv.Prefix([]byte("k")), Target: kv.TargetMod}}}},
	} {
		_, parts := x.transaction(left, right, c.part, kv.Txn{})
		if x.expect(c.want, left, parts[0]); x.Ledger(left).Agenda() != (twophase.Agenda{}) {
			t.Fatalf("a part that is refused with %v leaves a record", c.want)
		}
	}
}

func TestPreparedPartsCountAgainstTheQuotaAndStillCommit(t *testing.T) {
	x := newTable(t, 0, 0)
	x.Control().Policy.Settings.QuotaBytes = 2000
	value := string(make([]byte, 1200))
	commits := []func(){x.lock(left, puts("a", value)), x.lock(left, puts("b", value))}
	_, parts := x.transaction(left, right, puts("c", ""), kv.Txn{})
	if _, answered := x.try(left, parts[0]); answered || x.Transactions().Waits != 0 {
		t.Error("a part is accepted beyond the quota")
	}
	for _, commit := range commits {
		commit()
	}
	x.requireValue(left, "b", value)
}

func TestOnlySmallPartsWithoutPutsPassTheQuotaAndAFullDisk(t *testing.T) {
	x := newTable(t, 20, 1000)
	x.Control().Policy.Settings.QuotaBytes = 2000
	for keyBytes, want := range map[int]bool{96: true, 97: false} {
		var part kv.Txn
		for i := range kv.MaxTxnOps {
			key := bytes.Repeat([]byte{byte(i)}, keyBytes)
			part.Compares, part.Then = append(part.Compares, kv.Absent(key)), append(part.Then, kv.DeleteRange{Interval: kv.Key(key)})
		}
		_, parts := x.transaction(x.root, right, part, kv.Txn{})
		_, answered := x.try(x.root, parts[0])
		if admitted := !Above.NeedsRoom(x.Executor, x.next(x.root, 2, parts[0].Encode())); answered != want || admitted != want {
			t.Errorf("with keys of %d bytes, a part passes the quota: %t, and a full disk: %t", keyBytes, answered, admitted)
		}
	}
}

func TestDeletedKeyspaceGetsNoWriteOfAnEarlierPart(t *testing.T) {
	x := newTable(t, 0, 0)
	_, parts := x.transaction(left, right, puts("k", "v"), puts("k", "v"))
	x.expect(kv.CodeOK, left, parts[0])
	o := x.Control().Orders
	o.Number, o.Task = o.Number+1, directory.Task{Number: 1, Kind: directory.DeleteKeyspace, Keyspace: left}
	x.witness(control.TopicOrders, o.Number, &o)
	x.finish()
	x.expect(kv.CodeOK, right, parts[1])
	x.requireValue(right, "k", "v")
	x.requireValue(left, "k", "")
	x.lock(left, puts("k", "later"))()
	x.requireValue(left, "k", "later")
}

func TestSplitWaitsForLocks(t *testing.T) {
	for _, late := range []bool{false, true} {
		x := newTable(t, 20, 10)
		x.wall = x.Due() // the shard then looks at its history only after the wait
		m, parts := x.transaction(x.root, right, puts("key3", "new"), kv.Txn{})
		x.expect(kv.CodeOK, x.root, parts[0])
		x.order(directory.SplitShard{Levels: 1})
		x.until("the end of the copy", func() bool { return x.progress().drainBy != 0 })
		if due, want := x.Due(), x.progress().drainBy; due != want || due <= x.wall {
			t.Fatalf("at %d, a split that waits for a lock wants a slot at %d, not at %d", x.wall, due, want)
		}
		_, others := x.transaction(x.root, right, puts("key4", ""), kv.Txn{})
		x.expect(kv.CodeConflict, x.root, others[0])
		x.expect(kv.CodeOK, x.root, puts("zz", "meanwhile"))
		if late {
			x.wall += drainLimit
			x.finish()
			if x.Splits().Abandoned != 1 || len(x.leaves(x.root)) != 1 {
				t.Fatalf("a split that waits in vain ends with %+v", x.Splits())
			}
			_, others = x.transaction(x.root, left, puts("key4", ""), kv.Txn{}) // right has not answered
			x.expect(kv.CodeOK, x.root, others[0])
			continue
		}
		x.expect(kv.CodeOK, right, parts[1])
		x.finish()
		for key, value := range map[string]string{"key3": "new", "zz": "meanwhile"} {
			x.requireValue(x.leaves(x.root)[x.header.Locate([]byte(key)).Bit(0)], key, value)
		}
		x.expect(kv.CodeSplit, x.root, others[0])
		if r := x.expect(kv.CodeOK, x.root, kv.Cancel{Manifest: m.Encode()}).Reply; r != (kv.CancelReply{Committed: true, Succeeded: true, Time: x.wall}) {
			t.Errorf("the pointer answers a Cancel with %+v", r)
		}
	}
}

func TestPartInTheSlotThatDiscardsACopyKeepsItsLocks(t *testing.T) {
	x := newTable(t, 200, 100)
	x.order(directory.SplitShard{Levels: 1})
	names := x.midCopy().names[1:]
	x.order(directory.SplitShard{})
	x.wall += splitInterval
	name := slices.MinFunc(names, bytes.Compare) // the first in the due index
	_, parts := x.transaction(name, right, puts("k", "v"), kv.Txn{})
	x.expect(kv.CodeOK, name, parts[0])
	if _, answered := x.try(name, get("k")); answered {
		t.Error("I21: a read passes the lock")
	}
	x.expect(kv.CodeOK, right, parts[1])
	x.requireValue(name, "k", "v")
}

func TestRowsOfTheLargestPartFitAFrame(t *testing.T) {
	x := newTable(t, 0, 0)
	x.Control().Policy.Settings.RequestBytes = kv.OpCeiling
	var part kv.Txn
	for i := range kv.MaxTxnOps {
		key := bytes.Repeat([]byte{byte(i)}, kv.MaxKey)
		part.Then = append(part.Then, kv.Put{Key: key, Value: make([]byte, kv.OpCeiling/kv.MaxTxnOps-kv.MaxKey-64)})
	}
	commit := x.lock(left, part)
	x.track().scope(left, partSessions).ScanKeys(nil, nil, func(key []byte, length int) bool {
		if length > message.MaxResult {
			t.Errorf("no state transfer can fetch the %d bytes of row %.1x", length, key)
		}
		return true
	})
	commit()
	last := part.Then[kv.MaxTxnOps-1].(kv.Put)
	x.requireValue(left, string(last.Key), string(last.Value))
	if key, _, found := x.track().scope(left, partSessions).First([]byte{0xe7}, 8+sha256.Size); found {
		t.Errorf("I10: row %x is left", key)
	}
}

func TestSlotWithoutRoomLeavesItsNoticesToTheMembers(t *testing.T) {
	x := newTable(t, 0, 0)
	_, parts := x.transaction(left, right, puts("k", "v"), kv.Txn{})
	x.expect(kv.CodeOK, left, parts[0])
	branch := slices.Repeat([]kv.Op{kv.Txn{Then: slices.Repeat([]kv.Op{get("k")}, kv.MaxTxnOps-1)}}, 64)
	costly := kv.Txn{Then: branch, Else: branch}
	x.batch(x.next(right, 2, parts[1].Encode()), x.next([]byte("other"), 2, costly.Encode()))
	if notices := x.TakeNotices(); !x.Ledger(left).Locked() || len(notices) != 1 || notices[0].Kind != twophase.VoteThen {
		t.Errorf("the slot has exceeded its cost, or left %+v", notices)
	}
}

func TestOnlyMembersStateNotices(t *testing.T) {
	x := newTable(t, 0, 0)
	m, parts := x.transaction(right, left, kv.Txn{}, puts("k", "v"))
	x.expect(kv.CodeOK, left, parts[1])
	if !x.HasNotices() || x.NextOpenLedger("").Keyspace != string(left) || x.NextOpenLedger(string(left)) != nil {
		t.Fatal("I22: the members do not learn of a part that waits for their own group")
	}
	keyspaces := x.keyspaces()
	for _, signer := range []int{2, 1} {
		op := &control.Notify{}
		for _, to := range []string{"unheard of", string(left)} {
			op.List = append(op.List, twophase.Notice{Link: twophase.Link{ID: m.ID(), From: string(right), To: to}, Kind: twophase.CommitThen})
		}
		replies := x.batch(x.next(pbft.ClusterKeyspace, signer, control.EncodeOp(1, op)))
		if x.Ledger(left).Locked() != (signer == 2) || len(replies) > 0 || x.keyspaces() != keyspaces {
			t.Fatalf("after the statement of key %d: %d replies, %d keyspaces", signer, len(replies), x.keyspaces())
		}
	}
	x.requireValue(left, "k", "v")
}

func TestPauseStopsEveryChangeOfTheRevision(t *testing.T) {
	x := newTable(t, 0, 0)
	for id := range int64(2) {
		x.expect(kv.CodeOK, left, kv.Grant{ID: id + 1, TTL: 2 + 60*id})
		x.expect(kv.CodeOK, left, kv.Put{Key: fmt.Append(nil, id), Lease: id + 1})
	}
	x.wall += 1500
	revision := x.expect(kv.CodeOK, left, kv.Pause{Token: 1}).Revision
	x.wall += 1000
	for _, op := range []kv.Op{kv.Revoke{ID: 2}, puts("k", "")} {
		if _, answered := x.try(left, op); answered || x.version(left) != uint64(revision) {
			t.Errorf("%T runs during a pause, or a lease expires", op)
		}
	}
	if due := x.Due(); due != x.wall+1000 {
		t.Errorf("at %d, with 1 s of a pause left, the group wants a slot at %d", x.wall, due)
	}
	x.expect(kv.CodeOK, left, kv.Pause{Token: 1, Resume: true})
	if x.finish(); x.version(left) != uint64(revision)+1 {
		t.Error("the lease does not expire after the pause")
	}
}

func TestPausesAndPartsFollowClocksThatWereSetBack(t *testing.T) {
	const ahead = 600_000
	x := newTable(t, 0, 0)
	x.wall += ahead
	x.batch()
	_, parts := x.transaction(left, right, puts("k", "v"), kv.Txn{})
	x.wall -= ahead
	x.expect(kv.CodeDeadline, left, parts[0]) // its locks would last until the clocks have caught up [I22]
	x.expect(kv.CodeOK, left, kv.Pause{Token: 1})
	x.wall += twophase.MaxPause
	x.expect(kv.CodeOK, left, puts("k", "v"))
}

// During an upgrade, notices can reach a group that can neither answer nor order them yet.
func TestNoLedgerBeforeTransactions(t *testing.T) {
	for version, want := range map[int]bool{protocol.V2: false, protocol.V3: true} {
		l := newSoloAt(t, counter{}, version)
		l.done(l.request(1, 1, "a"), "a")
		if got := l.Ledger([]byte("space")) != nil; got != want {
			t.Errorf("protocol %d has a ledger: %t", version, got)
		}
	}
}
