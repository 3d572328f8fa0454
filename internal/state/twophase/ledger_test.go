package twophase

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/internal/test/mutation"
	"github.com/tagma-db/tagma/machine"
)

const start, pauseCycle = 1_000_000, pauseShare * MaxPause

var alice, bob = [32]byte{1}, [32]byte{2}

// keyspace is a ledger with what it has sent and applied.
type keyspace struct {
	*Ledger
	t       *testing.T
	sent    []Notice
	applied []string
	seconds []int64 // of applied
}

func (k *keyspace) apply(writes []byte, second int64) {
	k.applied, k.seconds = append(k.applied, string(writes)), append(k.seconds, second)
}

func newKeyspace(t *testing.T, name string) *keyspace {
	k := &keyspace{t: t}
	k.Ledger = Open(Env{Rows: storage.NewMemRows(), Keyspace: name, Time: start, Present: start, Counts: &Counts{}, Clients: &clients{k: k}, LightReads: true,
		Send: func(n Notice) { k.sent = append(k.sent, n) }, Apply: k.apply})
	return k
}

// at ends the slot, and begins one at a time.
func (k *keyspace) at(time int64) {
	k.Save()
	k.Time, k.Present = max(k.Time, time), time
	k.Ledger = Open(k.Env)
}

func manifest(nonce int, keyspaces ...string) *Manifest {
	m := &Manifest{Client: alice, Nonce: [2]uint64{uint64(nonce)}, Deadline: start + Window}
	for _, name := range keyspaces {
		m.Parts = append(m.Parts, Member{Keyspace: name})
	}
	return m
}

func writes(key string) Key { return Key{Name: []byte(key), Write: true} }
func reads(key string) Key  { return Key{Name: []byte(key)} }

func (k *keyspace) prepare(want Refusal, m *Manifest, holds bool, keys ...Key) {
	k.t.Helper()
	if got := k.Refuses(m, m.Client, wire.Digest{}, keys); got != want {
		k.t.Fatalf("the part of transaction %d gets refusal %d; want %d", m.Nonce[0], got, want)
	} else if got == Accepted {
		k.Prepare(m, Part{Keys: keys, Then: []byte("then"), Else: []byte("else")}, holds)
	}
}

func notice(m *Manifest, from, to string, kind Kind) Notice {
	return Notice{Link: Link{m.ID(), from, to}, Kind: kind}
}

func (k *keyspace) requireAnswer(n Notice, want Kind, wantOK bool) {
	k.t.Helper()
	if answer, ok := k.Answer(n); ok != wantOK || ok && answer != (Notice{Link: n.Reverse(), Kind: want}) {
		k.t.Fatalf("at %d, kind %d is answered with %d, %t; want %d, %t", k.Time-start, n.Kind, answer.Kind, ok, want, wantOK)
	}
}

func (k *keyspace) rows() (count int) {
	k.Rows.Scan(nil, nil, func(_, _ []byte) bool { count++; return true })
	return count
}

func TestAllApplyOneBranchAndLeaveNoRows(t *testing.T) {
	for votes := range 8 {
		all := map[string]*keyspace{"a": newKeyspace(t, "a"), "b": newKeyspace(t, "b"), "c": newKeyspace(t, "c")}
		m := manifest(1, "a", "b", "c")
		for i, p := range m.Parts {
			all[p.Keyspace].prepare(Accepted, m, votes>>i&1 == 0, writes("k"), reads("r"))
		}
		for range 3 { // every notice is delivered again in each round
			for _, p := range m.Parts {
				for _, n := range slices.Clone(all[p.Keyspace].sent) {
					all[n.To].Deliver(n)
				}
			}
		}
		for name, k := range all {
			if want := []string{map[bool]string{true: "then", false: "else"}[votes == 0]}; !slices.Equal(k.applied, want) || k.Agenda().Open || k.Locked() || k.Bytes() != 0 {
				t.Fatalf("I20: with votes %03b, %s has applied %v and is left with %+v", votes, name, k.applied, k.head)
			}
			k.prepare(Repeated, m, true)
			k.at(m.Deadline + Retention)
			if k.Expire(); k.outcome(m.ID()) == Unknown {
				t.Fatal("the outcome has expired early")
			}
			k.at(k.Agenda().Due)
			k.Expire()
			if k.Save(); k.rows() != 0 {
				t.Errorf("%s is left with %d rows", name, k.rows())
			}
		}
	}
}

func TestPartsAreAcceptedOnlyAsSignedAndInTheirWindow(t *testing.T) {
	k, m := newKeyspace(t, "a"), manifest(1, "a", "b")
	if k.Refuses(m, bob, wire.Digest{}, nil) != NotInManifest || k.Refuses(m, alice, wire.Digest{1}, nil) != NotInManifest {
		t.Error("another signer or another part is accepted")
	}
	k.prepare(NotInManifest, manifest(1, "b", "c"), true)
	m.Deadline++
	k.prepare(OutsideWindow, m, true)
	k.at(m.Deadline + 1)
	k.prepare(OutsideWindow, m, true)
	m.Deadline++
	k.at(start) // the clocks are set back, so agreed time would never pass the deadline
	k.prepare(OutsideWindow, m, true)
	k.at(m.Deadline)
	k.prepare(Accepted, m, true)
	k.prepare(Repeated, m, true)
}

func TestPreparedPartsAreBounded(t *testing.T) {
	k := newKeyspace(t, "a")
	for i := range MaxPrepared + 1 {
		m, want := manifest(i, "a", "b"), Accepted
		if m.Client[1] = byte(i / MaxClientPrepared); i == MaxPrepared {
			want = TooMany
		}
		if i == MaxClientPrepared {
			k.prepare(TooMany, manifest(-1, "a", "b"), true)
		}
		k.prepare(want, m, true)
	}
	k.Cancel(manifest(0, "a", "b"), alice)
	k.prepare(Accepted, manifest(-1, "a", "b"), true)
}

func TestStatementsCountOnceAndInOneEpoch(t *testing.T) {
	k, m := newKeyspace(t, "b"), manifest(1, "a", "b")
	commit := notice(m, "a", "b", CommitThen)
	if k.Standing(commit, Seat{}) != Early {
		t.Error("a notice ahead of its part is not kept")
	}
	k.prepare(Accepted, m, true, writes("k"))
	first := Seat{Group: 1, Epoch: 1, Size: 4}
	for _, by := range []Seat{{1, 0, 4, 1}, {2, 0, 4, 2}, first, first} {
		k.Witness(commit, by)
	}
	second := Seat{1, 1, 4, 3}
	k.Witness(notice(m, "a", "b", Abort), second)
	for _, by := range []Seat{first, second} {
		k.Witness(notice(m, "c", "b", CommitThen), by)
		k.Witness(notice(m, "a", "b", Ask), by)
		k.Witness(notice(m, "a", "b", VoteThen), by)
	}
	if !k.Locked() || k.Standing(commit, first) != Useless || k.Standing(commit, second) != Wanted {
		t.Fatalf("I20: without two equal statements the keyspace has %+v", k.head)
	}
	if k.Witness(commit, second); !slices.Equal(k.applied, []string{"then"}) || k.sent[len(k.sent)-1] != notice(m, "b", "a", Finished) {
		t.Errorf("with two it has applied %v and sent %v", k.applied, k.sent)
	}
}

func TestAbsenceIsAnsweredOnlyAfterTheDeadline(t *testing.T) {
	k, m := newKeyspace(t, "b"), manifest(1, "a", "b")
	for _, late := range []int64{0, 1} {
		k.at(m.Deadline + late)
		k.requireAnswer(notice(m, "a", "b", Ask), Finished, late == 1)
		k.requireAnswer(notice(m, "a", "b", CommitThen), Finished, late == 1)
		k.requireAnswer(notice(m, "a", "b", VoteThen), Abort, late == 1)
		k.requireAnswer(notice(m, "a", "b", Abort), 0, false)
		k.requireAnswer(notice(m, "a", "b", Finished), 0, false)
	}
}

func TestOpenRecordsOutlastEveryTimeout(t *testing.T) {
	a, b, m := newKeyspace(t, "a"), newKeyspace(t, "b"), manifest(1, "a", "b", "c")
	vote := notice(m, "b", "a", VoteThen)
	for _, k := range []*keyspace{a, b} {
		k.prepare(Accepted, m, true, writes("k"))
		k.at(m.Deadline + 10*Retention)
		k.Expire()
	}
	b.requireAnswer(notice(m, "a", "b", Ask), VoteThen, true)
	b.requireAnswer(notice(m, "a", "b", CommitThen), 0, false)
	a.Deliver(vote)
	a.requireAnswer(vote, 0, false)
	a.Deliver(notice(m, "c", "a", VoteElse))
	a.Deliver(notice(m, "c", "a", Finished))
	a.at(a.Time + 10*Retention)
	a.Expire()
	a.requireAnswer(vote, CommitElse, true)
	for p := range a.Pending {
		if p.Locked || !slices.Equal(p.Notices, []Notice{notice(m, "a", "b", CommitElse)}) {
			t.Errorf("the coordinator waits with %+v", p)
		}
	}
	if o, _ := a.Cancel(m, alice); o != CommittedElse || !a.Agenda().Open {
		t.Errorf("a late Cancel gives outcome %d", o)
	}
}

func TestAborts(t *testing.T) {
	k := newKeyspace(t, "a")
	cancel := func(m *Manifest, want Outcome) {
		t.Helper()
		if o, allowed := k.Cancel(m, alice); o != want || !allowed {
			t.Fatalf("transaction %d: Cancel gives %d, %t; want %d", m.Nonce[0], o, allowed, want)
		}
	}
	cancelled, missed, overtaken := manifest(1, "a", "b"), manifest(2, "a", "b"), manifest(3, "a", "b")
	k.prepare(Accepted, cancelled, true, writes("k"))
	k.prepare(Accepted, missed, true, writes("l"))
	_, byStranger := k.Cancel(cancelled, bob)
	if _, atParticipant := k.Cancel(manifest(1, "b", "a"), alice); byStranger || atParticipant {
		t.Error("a stranger may cancel, or a participant does")
	}
	k.sent = nil
	cancel(cancelled, Aborted)
	k.Deliver(notice(missed, "b", "a", Finished))
	cancel(overtaken, Aborted)
	k.prepare(Repeated, overtaken, true)
	if want := []Notice{notice(cancelled, "a", "b", Abort), notice(missed, "a", "b", Abort), notice(overtaken, "a", "b", Abort)}; !slices.Equal(k.sent, want) || k.Locked() || k.applied != nil || k.Counts.Aborts != 3 {
		t.Errorf("the coordinator has sent %v and applied %v", k.sent, k.applied)
	}
	unseen := manifest(4, "a", "b")
	unseen.Deadline++ // its part could still be accepted
	cancel(unseen, Unknown)
	k.at(unseen.Deadline + Retention)
	cancel(unseen, Aborted)
	k.at(unseen.Deadline + Retention + 1) // a commit could have expired
	cancel(unseen, Unknown)
}

func TestLocksAndWaiting(t *testing.T) {
	testLocksAndWaiting(t, false, reservedFor)
	testLocksAndWaiting(t, true, readReservedFor)
}

func testLocksAndWaiting(t *testing.T, lightReads bool, rangeReservedFor int64) {
	k := newKeyspace(t, "a")
	k.LightReads = lightReads
	admit := func(want bool, lo, hi string, write bool) {
		t.Helper()
		c := Claim{[]byte(lo), []byte(hi), write}
		if hi == "" {
			c.Hi = nil
		}
		if got := k.Admit([]Claim{c}); got != want || k.Waited() == want {
			t.Fatalf("I21: a claim of [%q, %q), writing %t, is admitted: %t", lo, hi, write, got)
		}
	}
	k.prepare(Accepted, manifest(1, "a", "b"), true, writes("w"), reads("r"))
	k.prepare(Accepted, manifest(2, "a", "b"), true, reads("r"))
	for _, key := range []Key{writes("w"), reads("w"), writes("r")} {
		k.prepare(Conflict, manifest(3, "a", "b"), true, key)
	}
	admit(true, "a", "w", false)
	admit(true, "w\x00", "", true)
	admit(true, "x", "a", true)
	admit(false, "w", "w\x00", false)
	admit(false, "s", "", false)
	k.Cancel(manifest(1, "a", "b"), alice)
	admit(false, "r", "r\x00", true) // the other reader remains

	k.at(start + rangeReservedFor - 1)
	k.prepare(Conflict, manifest(3, "a", "b"), true, writes("z"))
	admit(true, "s", "", false)
	k.prepare(Accepted, manifest(3, "a", "b"), true, writes("z"))
	k.at(start + reservedFor - 1)
	k.prepare(Conflict, manifest(4, "a", "b"), true, reads("r"))
	k.at(start + reservedFor)
	k.prepare(Accepted, manifest(4, "a", "b"), true, reads("r"))

	k.at(start + 2*Window + 1) // a lock that waits for a lost group must not stop other transactions
	admit(false, "a", "", false)
	later := manifest(5, "a", "b")
	later.Deadline = k.Time
	k.prepare(Accepted, later, true, writes("b"))
}

func TestReservationsAreBoundedAndIncludeTheirClaims(t *testing.T) {
	for _, key := range [][]byte{bytes.Repeat([]byte{'k'}, 2*maxBound), bytes.Repeat([]byte{0xff}, 2*maxBound), bytes.Repeat([]byte{'k'}, maxBound)} {
		var list reservations
		list.add(Claim{Lo: key, Hi: append(slices.Clone(key), 0)}, start)
		for i := range 2 * maxReservations {
			list.add(Claim{Lo: fmt.Append(nil, i), Hi: fmt.Append(nil, i, "\x00")}, start)
		}
		if err := codec.Decode(codec.Encode(&list), new(reservations)); err != nil || !list.covers(key, start) || list.covers([]byte("a"), start) || list.covers(key, start-10*pauseCycle) {
			t.Errorf("a key of %d bytes is reserved as %+v: %v", len(key), list[0], err)
		}
	}
}

func TestReservationOutlastsTheTimeBetweenAttempts(t *testing.T) {
	var list reservations
	scan, key, now := Claim{Lo: []byte("a")}, []byte("k"), int64(start)
	for _, x := range [][2]int64{{0, reservedFor}, {100, reservedFor}, {1500, 4500}, {100, 4500}, {4000, maxReservedFor}, {Window, reservedFor}} {
		now += x[0]
		list.remove(Claim{Lo: key}, now) // other operations come between
		if list.add(scan, now); len(list) != 1 || !list.covers(key, now+x[1]-1) || list.covers(key, now+x[1]) {
			t.Fatalf("an attempt after %d ms leaves %+v; want %d ms", x[0], list, x[1])
		}
	}
}

func TestPausesAreSharedAndBounded(t *testing.T) {
	k := newKeyspace(t, "a")
	k.LightReads = false // the shares of protocol 3
	pause := func(token uint64, wantMillis int64, want bool) {
		t.Helper()
		if millis, paused := k.Pause(token); millis != wantMillis || paused != want || k.Paused() != want {
			t.Fatalf("at %d, Pause gives %d, %t; want %d, %t", k.Present-start, millis, paused, wantMillis, want)
		}
	}
	pause(1, MaxPause, true)
	k.at(start + 100)
	pause(2, MaxPause-100, true)
	k.Resume(1)
	k.Resume(3)
	k.prepare(Conflict, manifest(1, "a", "b"), true)
	if k.Idle() || k.Admit([]Claim{{Write: true}}) || !k.Admit([]Claim{{}}) {
		t.Error("a pause admits writes, or no reads")
	}
	k.Resume(2)
	pause(1, 400, false)
	k.at(start + 500)
	pause(1, MaxPause, true)
	k.at(start + 500 + MaxPause)
	pause(1, 4*MaxPause, false)
	k.at(start + 500 + pauseCycle)
	pause(1, MaxPause, true)
	k.at(k.Agenda().Due)
	if k.Expire(); !k.Paused() || k.Agenda().Due == 0 {
		t.Error("the ledger forgets a pause")
	}
	if k.at(start - 10*pauseCycle); k.Paused() {
		t.Error("a pause outlasts clocks that were set back")
	}
}

func TestDrainStopsOnlyNewPartsAndIsBounded(t *testing.T) {
	k := newKeyspace(t, "a")
	k.LightReads = false // the shares of protocol 3
	fresh := func() *Manifest {
		m := manifest(int(k.Time), "a", "b")
		m.Deadline = k.Time
		return m
	}
	k.Drain(1)
	k.Resume(2)
	k.at(start + MaxDrain - 1)
	k.Expire()
	k.at(k.Time)
	if k.prepare(Conflict, fresh(), true); !k.Admit([]Claim{{Write: true}}) {
		t.Error("a drain stops ordinary writes")
	}
	k.at(start + MaxDrain)
	k.prepare(Accepted, fresh(), true)
	if millis, draining := k.Drain(1); draining || millis != MaxDrain {
		t.Errorf("the next drain begins at once, or after %d ms", millis)
	}
	k.at(start + 2*MaxDrain)
	k.Drain(1)
	k.prepare(Conflict, fresh(), true)
	k.Resume(1)
	k.prepare(Accepted, fresh(), true)
}

// Only a decoded manifest may remember its hash.
func TestIDFollowsChangesToABuiltManifest(t *testing.T) {
	m := manifest(1, "a", "b")
	before := m.ID()
	if m.Nonce[0]++; m.ID() == before {
		t.Error("a new nonce leaves the ID as it was")
	}
}

func TestManifestsThatCouldNeverEndAreRefused(t *testing.T) {
	many := manifest(1)
	for i := range MaxParts {
		many.Parts = append(many.Parts, Member{Keyspace: fmt.Sprintf("%0*d", maxKeyspace, i)})
	}
	if decoded, _ := DecodeManifest(many.Encode()); decoded.ID() != many.ID() {
		t.Error("decoding changes the ID of a manifest")
	}
	if _, ok := DecodeManifest(many.Encode()); !ok || len(many.Encode()) != MaxManifest {
		t.Errorf("the longest manifest has %d bytes, and is accepted: %t", len(many.Encode()), ok)
	}
	many.Parts = append(many.Parts, Member{Keyspace: "a"})
	endless := manifest(1, "a", "b")
	endless.Deadline = 1<<63 - 1
	for _, m := range []*Manifest{many, endless, manifest(1, "a"), manifest(1, "a", "b", "a"), manifest(1, "a", ""), manifest(1, "a", clusterKeyspace)} {
		if _, ok := DecodeManifest(m.Encode()); ok {
			t.Errorf("%.200v is accepted", m)
		}
	}
}

func FuzzDecodeManifest(f *testing.F) {
	f.Add(manifest(1, "a", "b").Encode())
	f.Fuzz(func(t *testing.T, seed []byte) {
		allocs.Decoder(t, allocs.Default, seed, func(b []byte) { DecodeManifest(b) })
		mutation.Around(t, seed, func(raw []byte) {
			if m, ok := DecodeManifest(raw); ok && !bytes.Equal(m.Encode(), raw) {
				t.Errorf("%x is a second encoding of %+v", raw, m)
			}
		})
	})
}

// countedRows counts the bytes that are written.
type countedRows struct {
	machine.Rows
	written *int
}

func (r countedRows) Set(key, value []byte) {
	*r.written += len(value)
	r.Rows.Set(key, value)
}

func TestWideCoordinatorHearsEveryPeerAndRewritesNoName(t *testing.T) {
	for _, width := range []int{NarrowParts + 1, 65, 66, MaxParts} {
		m := manifest(1, "a")
		for len(m.Parts) < width {
			m.Parts = append(m.Parts, Member{Keyspace: fmt.Sprintf("%0*d", maxKeyspace, len(m.Parts))})
		}
		k, written := newKeyspace(t, "a"), 0
		k.prepare(Accepted, m, true, writes("k"))
		k.Rows = countedRows{k.Rows, &written}
		for _, kind := range []Kind{VoteThen, Finished} {
			for _, p := range m.Parts[1:] {
				if k.at(start); !k.Agenda().Open || k.Locked() != (kind == VoteThen) {
					t.Fatalf("I20: a coordinator of %d keyspaces has not waited for kind %d from number %d", width, kind, m.Index(p.Keyspace))
				}
				k.Deliver(notice(m, p.Keyspace, "a", kind))
			}
		}
		k.at(m.Deadline + Retention + expireTick)
		k.Expire()
		if k.Save(); len(k.applied) != 1 || k.rows() != 0 || written > 2*width*maxKeyspace {
			t.Errorf("a coordinator of %d keyspaces has applied %v, written %d bytes, and is left with %d rows", width, k.applied, written, k.rows())
		}
	}
}
