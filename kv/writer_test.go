package kv_test

import (
	"bytes"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/split"
	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/internal/test/mutation"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// writerOps are the operations and options that came with writers.
func writerOps() []kv.Op {
	key := kv.Key([]byte("k"))
	changes := kv.Changes{From: kv.Position{Revision: 1}, To: 1, Writers: true}
	expired := kv.DeleteRange{Interval: key, Expired: true}
	return []kv.Op{changes, kv.KeyChanges{Changes: changes, Keys: key}, kv.ChangeLog{Keys: key, From: changes.From, Writers: true},
		kv.Versions{Key: key.Key}, expired, kv.Txn{Else: []kv.Op{expired}}}
}

var ann, bob = auth.PublicKey{'a', 31: 1}, auth.PublicKey{'b'}

// by runs an operation of a client that has the delegate right.
func (r timedRows) by(t testing.TB, client auth.PublicKey, op kv.Op) kv.Result {
	t.Helper()
	call := r.g.callOf(op)
	call.Principal, call.Delegate = client, true
	result, err := kv.DecodeResult(kv.Machine{}.Execute(r, call))
	if err != nil {
		t.Fatal(err)
	}
	return result
}

// writerNow is what a client's version records at the present time.
func (r timedRows) writerNow(client auth.PublicKey, why kv.Cause) *kv.Writer {
	return &kv.Writer{Client: kv.WriterKey(client), Cause: why, Second: r.g.call / 1000}
}

// versions reads all pages of a key's history, as root if authentication is enabled.
func (r timedRows) versions(t testing.TB, key []byte) (all kv.VersionsReply) {
	t.Helper()
	for op := (kv.Versions{Key: key}); ; op.From = all.Next {
		result := r.by(t, bob, kv.As{User: kv.Root, Op: op})
		page, ok := result.Reply.(kv.VersionsReply)
		if !ok {
			t.Fatalf("the page at %v: %v", op.From, result.Code)
		}
		page.Events = append(all.Events, page.Events...)
		if all = page; all.Next == (kv.Position{}) {
			return all
		}
	}
}

// settle does the background work that is due.
func (r timedRows) settle() {
	for due := (kv.Machine{}).Due(r); due != 0 && due <= r.g.lease; due = (kv.Machine{}).Due(r) {
		kv.Machine{}.Expire(r, r.g.lease)
	}
}

// expectWriter checks the writer of a key's newest version in each kind of read, and lets a second pass.
func expectWriter(t *testing.T, r timedRows, key []byte, what string, want *kv.Writer) {
	t.Helper()
	last := kv.Position{Revision: r.versions(t, key).Events[0].KV.Mod}
	read := func(op kv.Op) kv.Reply { return r.by(t, bob, kv.As{User: kv.Root, Op: op}).Reply }
	changes := read(kv.Changes{From: last, To: last.Revision, Writers: true}).(kv.ChangesReply)
	logged := read(kv.ChangeLog{Keys: kv.Key(key), From: last, To: last.Revision, Count: 1, Writers: true}).(kv.ChangeLogReply)
	for _, got := range []*kv.Writer{r.versions(t, key).Events[0].Writer, changes.Events[0].Writer, logged.Changes[0].Writer} {
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%s has the writer %+v, want %+v", what, got, want)
		}
	}
	if unasked := read(kv.Changes{From: last, To: last.Revision}).(kv.ChangesReply); unasked.Events[0].Writer != nil {
		t.Errorf("%s has a writer that was not asked for", what)
	}
	r.later(1000)
}

func TestEveryVersionNamesItsWriterAndCause(t *testing.T) {
	r, key := newTimedRows(), []byte("k")
	expect := func(what string, want *kv.Writer) {
		t.Helper()
		expectWriter(t, r, key, what, want)
	}
	leased := func() {
		r.by(t, bob, kv.Grant{ID: 1, TTL: 2})
		r.by(t, ann, kv.Put{Key: key, Lease: 1})
	}
	expire := func() {
		for r.by(t, bob, kv.Range{Interval: kv.Key(key)}).Reply.(kv.RangeReply).Count > 0 {
			r.later(500)
			r.settle()
		}
	}
	r.g.version = protocol.V8
	leased()
	r.g.version = protocol.V9
	expect("an older put", nil)
	expire()
	expect("the expiry of an older put", r.writerNow(auth.PublicKey{}, kv.CauseLeaseExpired))
	leased()
	expect("a put", r.writerNow(ann, kv.CauseClient))
	expire()
	expect("an expiry", r.writerNow(ann, kv.CauseLeaseExpired))
	leased()
	r.by(t, bob, kv.Revoke{ID: 1})
	expect("a revocation", r.writerNow(bob, kv.CauseLeaseRevoked))
	r.by(t, ann, kv.Put{Key: key, Value: make([]byte, 600)})
	r.by(t, bob, kv.DeleteRange{Interval: everything, Expired: true})
	expect("a delete for a TTL", r.writerNow(bob, kv.CauseTTL))
	r.by(t, ann, kv.Txn{Then: []kv.Op{kv.DeleteRange{Interval: kv.Key([]byte("other")), Expired: true}, kv.Put{Key: key}}})
	several := r.writerNow(ann, kv.CauseClient)
	several.MultiKey = true
	expect("a put after such a delete", several)
	r.by(t, ann, kv.As{User: "anybody", Op: kv.Put{Key: key}})
	expect("a put for a user, without authentication", r.writerNow(ann, kv.CauseClient))

	next := r.revision() + 1
	replay := kv.Replay{Revision: next, Events: []kv.Event{{KV: kv.KV{Key: key, Create: 2, Mod: next, Version: 1}, Writer: r.writerNow(ann, kv.CauseClient)}}}
	if code := r.by(t, bob, replay).Code; code != kv.CodeMalformed {
		t.Errorf("a replay that names a writer gives %v", code)
	}
	replay.Events[0].Writer = nil
	r.by(t, bob, replay)
	expect("a replay", r.writerNow(bob, kv.CauseClient))

	long := strings.Repeat("u", kv.MaxName)
	for _, user := range []string{kv.Root, long} {
		r.by(t, ann, kv.Access{Do: kv.UserAdd, User: user, Secret: kv.Secret{Key: ann}})
		r.by(t, ann, kv.Access{Do: kv.UserGrant, User: user, Role: kv.Root})
	}
	r.by(t, ann, kv.Access{Do: kv.AccessEnable})
	r.by(t, bob, kv.As{User: long, Op: kv.Put{Key: key}})
	want := r.writerNow(bob, kv.CauseClient)
	want.User, want.Delegated = long, true
	expect("a delegate's put", want)
	call := r.g.callOf(kv.As{User: kv.Root, Op: kv.DeleteRange{Interval: everything}})
	call.Principal = ann
	kv.Machine{}.Execute(r, call)
	want = r.writerNow(ann, kv.CauseClient)
	want.User = kv.Root
	expect("a user's delete", want)
}

func TestOnlyVersionsBesideOtherWritesAreMultiKey(t *testing.T) {
	r, key := newTimedRows(), []byte("k")
	putAndDelete := []kv.Op{kv.Put{Key: []byte("z")}, kv.DeleteRange{Interval: kv.Key(key)}}
	r.by(t, ann, kv.Txn{Then: []kv.Op{kv.Range{Interval: everything}, kv.Put{Key: key}}, Else: putAndDelete})
	expectWriter(t, r, key, "the only write of a transaction", r.writerNow(ann, kv.CauseClient))
	r.by(t, bob, kv.Grant{ID: 1, TTL: 2})
	r.by(t, ann, kv.Txn{Then: []kv.Op{kv.Put{Key: key, Lease: 1}, kv.Txn{Then: putAndDelete[:1]}}})
	several := r.writerNow(ann, kv.CauseClient)
	several.MultiKey = true
	expectWriter(t, r, key, "a put beside a nested one", several)
	for !r.versions(t, key).Events[0].Deleted {
		r.later(500)
		r.settle()
	}
	expectWriter(t, r, key, "the expiry of such a put", r.writerNow(ann, kv.CauseLeaseExpired))
}

// writerTrial runs the same writes on a keyspace that is compacted and lags with its background work, and on one that keeps everything.
type writerTrial struct {
	*testing.T
	longKeys
	subject, whole timedRows
	writers        map[int64]*kv.Writer // by revision; none for the expiry of a lease
	compacted      int64
}

func (x *writerTrial) step() {
	x.subject.later(700)
	for _, op := range x.ops(x.whole.revision()) {
		client, why, before := auth.PublicKey{byte(1 + x.IntN(9))}, kv.CauseClient, x.whole.revision()
		if _, revokes := op.(kv.Revoke); revokes {
			why = kv.CauseLeaseRevoked
		}
		x.subject.by(x, client, op)
		if after := x.whole.by(x, client, op).Revision; after > before {
			x.writers[after] = x.whole.writerNow(client, why)
			_, x.writers[after].MultiKey = op.(kv.Txn) // each of them has several writes
		}
		x.whole.settle()
	}
	switch x.IntN(4) {
	case 0:
		x.compacted = max(x.compacted, x.whole.revision()-x.Int64N(4))
		x.subject.do(x, kv.Compact{Revision: x.compacted})
	case 1:
		kv.Machine{}.Expire(x.subject, x.subject.g.lease)
	}
}

// want derives a key's history from the changes in the whole keyspace.
func (x *writerTrial) want(key []byte) (events []kv.Event) {
	for op := (kv.Changes{To: x.whole.revision()}); op.From.Revision <= op.To; {
		reply := x.whole.do(x, kv.KeyChanges{Changes: op, Keys: kv.Key(key)}).Reply.(kv.ChangesReply)
		events, op.From = append(events, reply.Events...), reply.Next
	}
	slices.Reverse(events)
	for i, e := range events {
		events[i].Writer = x.writers[e.KV.Mod]
		if e.KV.Mod >= x.compacted {
			continue
		}
		if replaced := i > 0 && events[i-1].KV.Mod == x.compacted; replaced || e.Deleted {
			return events[:i]
		}
		return events[:i+1]
	}
	return events
}

func TestHistoryDoesNotDependOnSweepsOrPendingDeletes(t *testing.T) {
	const tagPending = 12
	pending := 0
	for seed := range uint64(4) {
		subject := newTimedRows()
		x := writerTrial{t, longKeys{rand.New(rand.NewPCG(seed, 9))}, subject, subject.g.newRows(), map[int64]*kv.Writer{}, 1}
		for step := range 24 {
			x.step()
			if _, _, ok := subject.First([]byte{tagPending}, 16); ok {
				pending++
			}
			for i := step % 16; i < longKeyCount; i += 16 {
				got, want := subject.versions(t, x.key(i)), x.want(x.key(i))
				if !slices.EqualFunc(got.Events, want, func(a, b kv.Event) bool { return reflect.DeepEqual(a, b) }) || got.CompleteFrom != x.compacted {
					t.Fatalf("seed %d, step %d, key %d: %d versions from revision %d, want %d from %d", seed, step, i, len(got.Events), got.CompleteFrom, len(want), x.compacted)
				}
			}
		}
	}
	if pending < 4 {
		t.Errorf("a delete was pending in only %d steps", pending)
	}
}

func TestPendingExpiryNamesTheWriterOfEachKey(t *testing.T) {
	r, key := newTimedRows(), longKeys{}.key
	r.by(t, bob, kv.Grant{ID: 1, TTL: 2})
	for i := range longKeyCount {
		r.by(t, auth.PublicKey{byte(i)}, kv.Put{Key: key(i), Lease: 1})
	}
	for before := r.revision(); r.revision() == before; {
		r.later(500)
		kv.Machine{}.Expire(r, r.g.lease)
	}
	const last = longKeyCount - 1
	want, early := r.writerNow(auth.PublicKey{last}, kv.CauseLeaseExpired), r.versions(t, key(last))
	if (kv.Machine{}).Due(r) != 1 {
		t.Fatal("the delete is not pending")
	}
	r.later(5000)
	r.settle()
	if late := r.versions(t, key(last)); !reflect.DeepEqual(early, late) || !reflect.DeepEqual(late.Events[0].Writer, want) {
		t.Errorf("its writer is %+v and then %+v, want %+v", early.Events[0].Writer, late.Events[0].Writer, want)
	}
}

func TestPageOfAHistoryNeedsTheVersionThatItBeginsWith(t *testing.T) {
	r, key := newTimedRows(), []byte("k")
	for range 5 {
		r.do(t, kv.Put{Key: key, Value: make([]byte, 200<<10)})
		r.do(t, kv.Put{Key: []byte("other")})
	}
	first := r.do(t, kv.Versions{Key: key}).Reply.(kv.VersionsReply)
	if len(first.Events) != 2 || first.Next != (kv.Position{Revision: 6}) || len(r.versions(t, key).Events) != 5 {
		t.Fatalf("the first page has %d versions, and goes on at %v", len(first.Events), first.Next)
	}
	for from, want := range map[kv.Position]kv.Code{first.Next: kv.CodeOK, {Revision: 7}: kv.CodeFutureRevision, {Revision: 6, Sub: 1}: kv.CodeFutureRevision,
		{Revision: 99}: kv.CodeFutureRevision, {Sub: 1}: kv.CodeMalformed, {Revision: -1}: kv.CodeMalformed} {
		if code := r.do(t, kv.Versions{Key: key, From: from}).Code; code != want {
			t.Errorf("the page at %v gives %v, want %v", from, code, want)
		}
	}
	for _, x := range []struct{ compacted, versions int64 }{{7, 1}, {9, 0}} {
		r.do(t, kv.Compact{Revision: x.compacted})
		if page := r.do(t, kv.Versions{Key: key, From: first.Next}).Reply.(kv.VersionsReply); int64(len(page.Events)) != x.versions || page.CompleteFrom != x.compacted {
			t.Errorf("compacted at %d, the second page has %d versions from revision %d", x.compacted, len(page.Events), page.CompleteFrom)
		}
	}
	for revision, want := range map[int64]kv.Code{-1: kv.CodeMalformed, 8: kv.CodeCompacted, 9: kv.CodeOK, 99: kv.CodeFutureRevision} {
		result := r.do(t, kv.Versions{Key: key, Revision: revision})
		if page, _ := result.Reply.(kv.VersionsReply); result.Code != want || want == kv.CodeOK && page.Events[0].KV.Mod != 8 {
			t.Errorf("the history at revision %d gives %v, want %v", revision, result.Code, want)
		}
	}
	if code := r.do(t, kv.Versions{Key: key, Revision: 9, From: first.Next}).Code; code != kv.CodeMalformed {
		t.Errorf("a later page with a revision gives %v", code)
	}
}

func TestHistoryNeedsTheRightToReadTheKey(t *testing.T) {
	r, key := newTimedRows(), []byte("k")
	for _, op := range []kv.Access{{Do: kv.UserAdd, User: kv.Root, Secret: kv.Secret{Key: bob}}, {Do: kv.UserGrant, User: kv.Root, Role: kv.Root},
		{Do: kv.UserAdd, User: "u"}, {Do: kv.RoleAdd, Role: "r"},
		{Do: kv.RoleGrant, Role: "r", Permission: kv.Permission{Interval: kv.Key(key), Read: true}}, {Do: kv.UserGrant, User: "u", Role: "r"}, {Do: kv.AccessEnable}} {
		if code := r.do(t, op).Code; code != kv.CodeOK {
			t.Fatal(op, code)
		}
	}
	for name, want := range map[string]kv.Code{"k": kv.CodeOK, "secret": kv.CodeDenied} {
		if code := r.by(t, ann, kv.As{User: "u", Op: kv.Versions{Key: []byte(name)}}).Code; code != want {
			t.Errorf("the history of %s gives %v, want %v", name, code, want)
		}
	}
	for user, want := range map[string]bool{"u": false, kv.Root: true} {
		call := r.g.callOf(kv.As{User: user, Op: kv.Versions{Key: key}})
		call.Delegate = true
		if _, ok := (kv.Machine{}).MayProve(r, call); ok != want {
			t.Errorf("%s gets a proof: %t", user, ok)
		}
	}
}

func TestHistoryOfALostKeyspaceIsCompleteOnlyFromTheFloor(t *testing.T) {
	k := newRecovered(t, protocol.V9, 500, 0)
	for range 2 {
		if got := k.do(kv.Versions{Key: []byte("k")}).Reply.(kv.VersionsReply); got.CompleteFrom != 500 {
			t.Errorf("it is complete from revision %d", got.CompleteFrom)
		}
		k.put()
	}
}

// newWrittenShard has three versions of the key k, of which the last has a long value.
func newWrittenShard(t *testing.T) (timedRows, []kv.Event) {
	r, key := newTimedRows(), []byte("k")
	r.do(t, kv.InitShard{Header: (&shard.Header{Table: timedTable}).Encode()})
	for i, op := range []kv.Op{kv.Put{Key: key}, kv.DeleteRange{Interval: kv.Key(key)}, kv.Put{Key: key, Value: make([]byte, 600)}} {
		r.by(t, auth.PublicKey{byte(1 + i)}, op)
		r.later(1000)
	}
	r.do(t, kv.Put{Key: []byte("other")})
	return r, r.versions(t, key).Events
}

func TestWritersOutliveSplitsCompactionsRestoresAndRecoveries(t *testing.T) {
	restore := func(from, to timedRows) timedRows {
		from.each(func(key, value []byte) { kv.Machine{}.RestoreRow(to, key, value) })
		kv.Machine{}.FinishRestore(to, to.g.callOf(nil))
		return to
	}
	for name, x := range map[string]struct {
		change   func(timedRows) timedRows
		kept     int
		restored bool
	}{
		"a split": {change: func(r timedRows) timedRows {
			s, _ := kv.Machine{}.Shard(r)
			tree := []machine.Rows{r, r.g.newRows(), r.g.newRows()}
			for c, done := new(split.Copy), false; !done; {
				_, done = c.Step(s, tree, 1<<20)
			}
			s.Switch(tree, [][]byte{nil, s.Name(1, 0), s.Name(2, 0)})
			return tree[1+timedTable.Locate([]byte("k")).Bit(0)].(timedRows)
		}, kept: 3},
		"a compaction": {change: func(r timedRows) timedRows {
			r.do(t, kv.Compact{Revision: r.revision()})
			return r
		}, kept: 1},
		"a restore": {func(r timedRows) timedRows { return restore(r, r.g.newRows()) }, 3, true},
		"a restore over data": {func(r timedRows) timedRows {
			to := r.g.newRows()
			to.Set(kv.Machine{}.Tombstone(r))
			return restore(r, to)
		}, 1, true},
		"a recovery": {func(r timedRows) timedRows {
			kv.Machine{}.Bump(r, machine.Bump{By: 100})
			return r
		}, 3, true},
		"a recovery that has lost rows": {func(r timedRows) timedRows {
			rest, m := mendRows{r}.without(nil, r.g.call, func(row []byte) bool { return bytes.Contains(row, []byte("other")) })
			m.Finish(rest)
			to := r.g.newRows()
			rest.Scan(nil, nil, func(key, value []byte) bool {
				to.Set(bytes.Clone(key), bytes.Clone(value))
				return true
			})
			return to
		}, 1, true},
	} {
		r, want := newWrittenShard(t)
		r = x.change(r)
		r.settle()
		if got := r.versions(t, []byte("k")); !reflect.DeepEqual(got.Events, want[:x.kept]) || (got.Generation != 0) != x.restored {
			t.Errorf("after %s, the history is %+v", name, got)
		}
	}
}

func FuzzWriterEncodings(f *testing.F) {
	for _, op := range writerOps() {
		f.Add(op.Encode())
	}
	f.Add(kv.Versions{Key: []byte("k"), From: kv.Position{Revision: 4}}.Encode())
	events := []kv.Event{{KV: kv.KV{Key: []byte("k")}, Writer: &kv.Writer{User: "u", Delegated: true, Cause: kv.CauseTTL, Second: 7}}}
	f.Add(kv.Result{Reply: kv.VersionsReply{Events: events, Next: kv.Position{Revision: 2}, CompleteFrom: 3, Generation: 4}}.Encode())
	r := newTimedRows()
	r.everySecond(f, 9, putKey)
	r.do(f, kv.Compact{Revision: 3})
	f.Fuzz(func(t *testing.T, seed []byte) {
		allocs.Decoder(t, allocs.Default, seed, func(b []byte) {
			_, _ = kv.DecodeOp(b)
			_, _ = kv.DecodeResult(b)
		})
		mutation.Around(t, seed, func(raw []byte) {
			checkOp(t, raw)
			checkResult(t, raw)
			answer, _, ok := kv.Machine{}.Read(r, machine.Call{Protocol: protocol.Newest, Op: raw})
			if _, err := kv.DecodeResult(answer); ok && err != nil {
				t.Errorf("the answer to %x does not decode", raw)
			}
		})
	})
}
