package twophase

import (
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
)

const (
	stepMillis, lockMillis = 10, 50
	defaultTimeout         = 5000 // ms, of a client
)

// neighbour takes one step of a reader, and returns the delay until its next, and whether a call has ended.
type neighbour func(k *keyspace) (delay int64, done bool)

// patientRead retries like a client.
func patientRead(c Claim) neighbour {
	var delay int64
	return func(k *keyspace) (int64, bool) {
		delay = min(max(2*delay, stepMillis), 250)
		if k.Admit([]Claim{c}) {
			delay = 0
		}
		return delay, delay == 0
	}
}

// hastyRead never retries, and never names the same range twice.
func hastyRead(k *keyspace) (int64, bool) {
	k.Admit([]Claim{{Lo: []byte("a"), Hi: fmt.Append(nil, "z", k.Present)}})
	return 70, true
}

// snapshotLoop takes snapshots like a client whose every step takes some milliseconds.
func snapshotLoop(token uint64, latency int64) neighbour {
	step := 0
	return func(k *keyspace) (int64, bool) {
		rest, ok := int64(0), true
		switch step {
		case 0:
			rest, ok = k.Drain(token)
		case 1:
			if !k.Admit([]Claim{{}}) {
				return latency, false
			}
		case 2:
			rest, ok = k.Pause(token)
		}
		step++
		if ok && step < 4 {
			return latency, false
		}
		k.Resume(token)
		step = 0
		return rest + latency, ok
	}
}

// writeBeside offers a part in each step of a minute, so that locks overlap unless parts are
// refused. It returns the percentage of refusals, and the longest call of a neighbour.
func writeBeside(t *testing.T, neighbours []neighbour) (refused int, longest int64) {
	const steps = 60_000 / stepMillis
	k, locked := newKeyspace(t, "a"), map[int64]*Manifest{}
	due, began := make([]int64, len(neighbours)), make([]int64, len(neighbours))
	for step := range steps {
		now := int64(step * stepMillis)
		k.at(start + now)
		if m := locked[now-lockMillis]; m != nil {
			k.Deliver(notice(m, "b", "a", CommitThen))
		}
		m, key := manifest(step, "b", "a"), writes(fmt.Sprint("k", step))
		m.Deadline = k.Time + Window
		if k.Refuses(m, alice, wire.Digest{}, []Key{key}) == Accepted {
			k.prepare(Accepted, m, true, key)
			locked[now] = m
		} else {
			refused++
		}
		for i, next := range neighbours {
			longest = max(longest, now-began[i])
			if due[i]+int64(i) > now { // so that they do not move in step
				continue
			}
			delay, done := next(k)
			due[i] = now + delay
			if done {
				began[i] = now
			}
		}
	}
	return 100 * refused / steps, longest
}

func TestReadersTakeAQuarterOfTheTimeAndNoneStarves(t *testing.T) {
	reads := func() (list []neighbour) {
		for range 24 {
			list = append(list, patientRead(Claim{Lo: []byte("a")}))
		}
		return list
	}
	snapshots := func() []neighbour { return []neighbour{snapshotLoop(1, 10), snapshotLoop(2, 20), snapshotLoop(3, 70)} }
	for name, neighbours := range map[string][]neighbour{
		"one range":        reads()[:1],
		"equal ranges":     reads(),
		"abandoned ranges": {hastyRead, hastyRead, reads()[0]},
		"snapshots":        snapshots(),
		"both":             append(snapshots(), hastyRead, reads()[0]),
	} {
		if refused, longest := writeBeside(t, neighbours); refused > 100/readerShare || longest >= defaultTimeout {
			t.Errorf("beside %s, %d%% of the parts are refused, and a reader takes %d ms", name, refused, longest)
		}
	}
}

func TestReservationEndsWithItsRead(t *testing.T) {
	k, scan := newKeyspace(t, "a"), []Claim{{Lo: []byte("a")}}
	k.prepare(Accepted, manifest(1, "a", "b"), true, writes("k"))
	k.Admit(scan)
	k.at(start + lockMillis)
	k.Cancel(manifest(1, "a", "b"), alice)
	k.prepare(Conflict, manifest(2, "a", "b"), true, writes("l"))
	k.Admit(scan)
	k.prepare(Accepted, manifest(2, "a", "b"), true, writes("l"))
}

// A read that has waited for its turn leaves its reservation to equal reads, but only while the turn runs.
func TestReadThatRunsAsItsTurnEndsLeavesNoReservation(t *testing.T) {
	const opens, ends = start + 400, start + 400 + readReservedFor
	scan, key := Claim{Lo: []byte("a")}, []byte("k")
	runAt := func(now int64) *readers {
		r := &readers{}
		r.add(scan, start)
		r.remove(scan, start+100) // the debt of this turn delays the next
		r.add(scan, opens-100)
		r.add(scan, opens)
		r.remove(scan, now)
		return r
	}
	if !runAt(ends-1).covers(key, ends-1) {
		t.Error("during the turn, an equal read has lost the reservation")
	}
	r, next := runAt(ends), int64(opens+readerShare*readReservedFor)
	if r.add(scan, next); !r.covers(key, next) || r.covers(key, next+readReservedFor) {
		t.Errorf("the next read holds writers up for %d ms, want %d", r.reads.until-next, readReservedFor)
	}
}

func TestAbandonedGetMakesTheNextOnesTakeTurns(t *testing.T) {
	k, get := newKeyspace(t, "a"), []Claim{{Lo: []byte("k"), Hi: []byte("k\x00")}}
	for i, reserved := range []int64{reservedFor, readReservedFor, 0, 0} {
		k.Admit(get)
		k.prepare(Accepted, manifest(i, "a", "b"), true, writes("k"))
		k.Admit(get)
		k.Cancel(manifest(i, "a", "b"), alice)
		if k.isReserved([]byte("k")) != (reserved > 0) {
			t.Fatalf("get %d should reserve its key for %d ms", i, reserved)
		}
		k.at(k.Present + reserved)
	}
}

func TestSnapshotsShareTurnsOfBoundedLength(t *testing.T) {
	k := newKeyspace(t, "a")
	expect := func(after int64, join func(*Ledger, uint64) (int64, bool), token uint64, wantMillis int64, want bool) {
		t.Helper()
		k.at(k.Present + after)
		if !want { // a debt must outlive the outcomes
			k.Expire()
			k.at(k.Present)
		}
		if millis, joined := join(k.Ledger, token); millis != wantMillis || joined != want {
			t.Fatalf("at %d, snapshot %d gets %d, %t; want %d, %t", k.Present-start, token, millis, joined, wantMillis, want)
		}
	}
	drain, pause := (*Ledger).Drain, (*Ledger).Pause
	expect(0, drain, 1, shortDrain, true)
	expect(400, drain, 2, shortDrain-400, true)
	expect(0, pause, 1, MaxPause, true)
	k.Resume(1)
	expect(100, drain, 3, 3*500, false)
	expect(0, pause, 2, MaxPause-100, true)
	expect(MaxPause-100, pause, 2, 3*(400+MaxPause), false)
	expect(shortDrain-400-MaxPause, drain, 3, 3*shortDrain, false)
	expect(3*shortDrain-1, pause, 3, 1, false)
	expect(1, drain, 3, 2*shortDrain, true)
	expect(8*shortDrain, drain, 4, 4*shortDrain, true)
	expect(16*shortDrain-1, drain, 5, 1, false)
	expect(1, drain, 5, MaxDrain, true)
	expect(-10*MaxDrain, drain, 6, shortDrain, true) // the clocks were set back
}

// Each get meets a lock, and returns only just before its reservation would count as abandoned.
func TestTimedGetsLeaveWritersHalfTheTime(t *testing.T) {
	const length = 20_000
	for _, delay := range []int64{2 * promptRetry, reservedFor / 2, reservedFor - lockMillis} {
		k, commits, due := newKeyspace(t, "a"), 0, int64(0)
		for now := int64(0); now < length; now += lockMillis {
			if k.at(start + now); now == due {
				k.Admit(reading("k"))
			}
			if k.isReserved([]byte("k")) {
				continue
			}
			m := manifest(commits, "b", "a")
			m.Deadline = k.Time + Window
			if k.prepare(Accepted, m, true, writes("k")); now >= due && !k.Admit(reading("k")) {
				due = now + delay
			}
			k.Deliver(notice(m, "b", "a", CommitThen))
			commits++
		}
		if commits < length/lockMillis/2 {
			t.Errorf("beside gets that return after %d ms, %d of %d transactions commit", delay, commits, length/lockMillis)
		}
	}
}

func TestPauseWaitsForTheDebtOfAnEndedDrain(t *testing.T) {
	k := newKeyspace(t, "a")
	k.Drain(1)
	k.at(start + 400)
	k.Resume(1)
	if millis, paused := k.Pause(2); paused || millis != (readerShare-1)*400 {
		t.Errorf("after a drain of 400 ms, a pause gets %d, %t", millis, paused)
	}
}
