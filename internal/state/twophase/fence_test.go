package twophase

import (
	"bytes"
	"slices"
	"testing"
)

// network is keyspaces of protocol 4 by their names. Notices to any other are lost.
type network map[string]*keyspace

func newNetwork(t *testing.T, names ...string) network {
	all := network{}
	for _, name := range names {
		all[name] = newKeyspace(t, name)
		all[name].Fair = true
	}
	return all
}

// at begins a slot everywhere, and repeats and answers notices until nothing is left to say.
func (all network) at(time int64) {
	var notices []Notice
	for _, k := range all {
		k.at(time)
		k.Expire()
		for p := range k.Pending {
			notices = append(notices, p.Notices...)
		}
	}
	for i := 0; i < len(notices); i++ {
		k := all[notices[i].To]
		if k == nil {
			continue
		}
		k.sent = nil
		k.Deliver(notices[i])
		notices = append(notices, k.sent...)
		if answer, ok := k.Answer(notices[i]); ok {
			notices = append(notices, answer)
		}
	}
}

func (all network) requireNoRowsInTheEnd() {
	all.at(start + 10*Retention)
	all.at(start + 20*Retention)
	for name, k := range all {
		if k.Save(); k.rows() != 0 {
			k.t.Errorf("I10: %s is left with %d rows and %+v", name, k.rows(), k.head)
		}
	}
}

func writing(key string) []Claim {
	return []Claim{{Lo: []byte(key), Hi: []byte(key + "\x00"), Write: true}}
}

func TestWaiterEndsATransactionUnlessAllPartsWereAccepted(t *testing.T) {
	names := []string{"a", "b", "c"}
	for i := range 8 * len(names) {
		sent, waiter := i%8, i/8
		if sent>>waiter&1 == 0 {
			continue
		}
		all, m := newNetwork(t, names...), manifest(1, names...)
		for j, name := range names {
			if sent>>j&1 == 1 {
				all[name].prepare(Accepted, m, j != 1, reads("k"))
			}
		}
		k := all[names[waiter]]
		for _, age := range []int64{Patience - 1, Patience} {
			k.at(start + age)
			k.sent = nil
			if k.UrgeHolders(writing("k")); (len(k.sent) > 0) != (age == Patience) {
				t.Fatalf("a lock of %d ms makes its keyspace send %v", age, k.sent)
			}
		}
		all.at(start + Patience)
		all.at(m.Deadline)
		for name, k := range all {
			if k.Locked() || (sent == 7) != slices.Equal(k.applied, []string{"else"}) {
				t.Fatalf("I20: with the parts %03b, %s has applied %v and is locked: %t", sent, name, k.applied, k.Locked())
			}
		}
		if missing := slices.IndexFunc([]int{1, 2, 4}, func(bit int) bool { return sent&bit == 0 }); missing >= 0 {
			all[names[missing]].prepare(Late, m, true)
		}
		all.requireNoRowsInTheEnd()
	}
}

func TestEveryKindOfWaiterUrgesAllItsHoldersAndNoOthers(t *testing.T) {
	for name, wait := range map[string]func(*keyspace){
		"put":   func(k *keyspace) { k.UrgeHolders(writing("k")) },
		"range": func(k *keyspace) { k.UrgeHolders([]Claim{{Lo: []byte("a"), Hi: []byte("l"), Write: true}}) },
		"part":  func(k *keyspace) { k.prepare(Conflict, manifest(9, "a", "b"), true, writes("k")) },
		"place": func(k *keyspace) { k.Queue(Caller{1, 1}, []Key{writes("k")}) },
		"lease": func(k *keyspace) { k.AdmitLease(7) },
	} {
		all := newNetwork(t, "a", "b")
		k := all["a"]
		k.prepare(Accepted, manifest(0, "a", "b"), true, writes("other"))
		for i := range 3 {
			k.Prepare(manifest(1+i, "a", "b"), Part{Keys: []Key{reads("k")}, Leases: []int64{7}}, true)
		}
		all.at(start + Patience)
		wait(k)
		if all.at(start + Patience); k.prepared != 1 || k.locks.writes != 1 {
			t.Errorf("I22: a waiting %s leaves %+v", name, k.head)
		}
	}
}

func TestLateUrgeDoesNotOverwriteACommit(t *testing.T) {
	all, m := newNetwork(t, "a", "b"), manifest(1, "a", "b")
	for _, k := range all {
		k.prepare(Accepted, m, true)
	}
	for _, time := range []int64{start, m.Deadline + Retention + 1} {
		all.at(time)
		all["a"].Deliver(notice(m, "b", "a", UrgeThen))
		if o, _ := all["a"].Cancel(m, alice); o == Aborted {
			t.Errorf("I20: after %d ms, a commit is reported as an abort", time-start)
		}
	}
}

func TestCancelsOfUnknownTransactionsAreBounded(t *testing.T) {
	all := newNetwork(t, "a")
	k := all["a"]
	for i := range 2 * MaxClientCancels {
		if o, _ := k.Cancel(manifest(i, "a", "b"), alice); (o == Aborted) != (i < MaxClientCancels) {
			t.Fatalf("Cancel %d gives outcome %d", i, o)
		}
	}
	if k.rows() != MaxClientCancels+1 || len(k.sent) != MaxClientCancels {
		t.Errorf("they leave %d rows and %d notices", k.rows(), len(k.sent))
	}
	own, foreign, later := manifest(-1, "a", "b"), manifest(-2, "a", "b"), manifest(-3, "a", "b")
	foreign.Client, later.Deadline = bob, start+2*Window
	k.prepare(Repeated, manifest(0, "a", "b"), true)
	k.prepare(Accepted, own, true)
	if !k.Deliver(notice(manifest(-4, "b", "a"), "b", "a", Fence)) {
		t.Error("a fence is refused at the bound")
	}
	for _, m := range []*Manifest{own, foreign, later, manifest(0, "a", "b")} {
		if m == later {
			all.at(start + Window + 1)
		}
		if o, _ := k.Cancel(m, m.Client); o != Aborted {
			t.Errorf("transaction %d: Cancel gives outcome %d", int64(m.Nonce[0]), o)
		}
	}
	all.requireNoRowsInTheEnd()
}

func TestOutageStopsOnlyTransactionsThatNameTheLostKeyspace(t *testing.T) {
	for _, names := range [][]string{{"lost", "a", "b"}, {"a", "lost", "b"}} {
		all := newNetwork(t, "a", "b")
		for i := range MaxClientPrepared {
			for _, k := range all {
				k.prepare(Accepted, manifest(i, names...), true)
			}
		}
		healthy, doomed := manifest(-1, "a", "b"), manifest(-2, "a", "lost")
		all.at(start + crowdedAfter)
		for _, k := range all {
			k.prepare(TooMany, healthy, true)
		}
		all.at(start + crowdedAfter + overdueAfter)
		for _, k := range all {
			k.prepare(Accepted, healthy, true)
		}
		if all["a"].prepare(Unanswered, doomed, true); all["a"].SilentIn(doomed) != "lost" {
			t.Errorf("the refusal names %q", all["a"].SilentIn(doomed))
		}
		all["lost"] = newNetwork(t, "lost")["lost"]
		all.at(start + Window)
		all["a"].prepare(Accepted, doomed, true)
		all.requireNoRowsInTheEnd()
	}
}

func TestOverduePartsAreBounded(t *testing.T) {
	k := newNetwork(t, "a")["a"]
	for i := range MaxOverdue + MaxClientPrepared + 1 {
		if i%MaxClientPrepared == 0 {
			k.at(k.Time + overdueAfter + 1)
		}
		m, want := manifest(i, "a", string(rune('A'+i/MaxClientPrepared))), Accepted
		m.Deadline = k.Time
		if i == MaxOverdue+MaxClientPrepared {
			want = TooMany
		}
		k.prepare(want, m, true)
	}
}

func TestPartThatMeetsAHoldEndsAbandonedLocks(t *testing.T) {
	all := newNetwork(t, "a", "b")
	k := all["a"]
	k.prepare(Accepted, manifest(1, "a", "b"), true, writes("abandoned"))
	all.at(start + crowdedAfter)
	k.Held = true
	k.prepare(Conflict, manifest(2, "a", "b"), true, writes("other"))
	all.at(start + crowdedAfter)
	if k.Locked() {
		t.Error("a split or a backup refuses all parts until the deadline of an abandoned one")
	}
}

func TestFenceIsAnsweredOnlyOnceItIsStored(t *testing.T) {
	k := newNetwork(t, "b")["b"]
	fence := notice(manifest(1, "a", "b"), "a", "b", Fence)
	k.requireAnswer(fence, Fenced, false)
	k.Deliver(fence)
	k.requireAnswer(fence, Fenced, true)
}

func TestUrgeCountsAsItsVote(t *testing.T) {
	for kind, want := range map[Kind]string{UrgeThen: "then", UrgeElse: "else"} {
		k, m := newNetwork(t, "a")["a"], manifest(1, "a", "b")
		k.prepare(Accepted, m, true)
		if k.Deliver(notice(m, "b", "a", kind)); !slices.Equal(k.applied, []string{want}) {
			t.Errorf("I20: the coordinator has applied %v; want %s", k.applied, want)
		}
	}
}

// While the clocks are far behind, agreed time stands at the deadline and no fence can be stored. The
// part is accepted once they have caught up, so Cancel must not have called the transaction aborted.
func TestCancelAtTheDeadlinePromisesNothingWithoutAFence(t *testing.T) {
	k, m := newKeyspace(t, "a"), manifest(1, "a", "b")
	k.at(m.Deadline)
	k.at(m.Deadline - Window - 1)
	if o, allowed := k.Cancel(m, alice); o != Unknown || !allowed {
		t.Errorf("Cancel gives outcome %d", o)
	}
	k.at(m.Deadline)
	k.prepare(Accepted, m, true)
}

// The record stays until the participant has finished, and is part of the state root.
func TestCommittedRecordKeepsNothingOfItsWait(t *testing.T) {
	stored := func(fair bool) []byte {
		k, m := newKeyspace(t, "a"), manifest(1, "a", "b")
		k.Fair = fair
		k.prepare(Accepted, m, true, writes("k"))
		participant := newKeyspace(t, "b")
		participant.prepare(Accepted, m, true, writes("k"))
		k.Deliver(participant.sent[0])
		row, open := k.Rows.Get(m.ID().key(rowRecord))
		if !open || len(k.applied) != 1 {
			t.Fatalf("the coordinator has applied %v, and has a record: %t", k.applied, open)
		}
		return row
	}
	if got, want := stored(true), stored(false); !bytes.Equal(got, want) {
		t.Errorf("the record is %x, and under protocol 3 it is %x", got, want)
	}
}
