package session

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/pbft/message"
)

const barrierTicks = 5

// besideWrites is withHorizon with a wait at every read barrier, which an ordinary read has met.
func besideWrites(t *testing.T) *zones {
	z := withHorizon(t)
	for id := range z.sites {
		z.sites[id].barrier = barrierTicks
	}
	z.get()
	z.pass(2 * barrierTicks)
	return z
}

// horizons returns those that the questions of the last read have named, and 0 for one that was not early.
func (z *zones) horizons() (slots []message.Seq) {
	for _, q := range z.questions {
		slots = append(slots, q.Horizon)
	}
	return slots
}

// A replica of v0.8 gets the same questions, and only adds its wait at the barrier.
func TestStaleReadsWaitOnlyForTheirHorizon(t *testing.T) {
	for name, read := range map[string]func(*zones) string{"get": (*zones).getStale, "range": (*zones).rangeStale} {
		for released, wait := range map[bool]message.Ticks{false: 0, true: barrierTicks} {
			z := besideWrites(t)
			z.sites[1].released = released
			z.expect(name, read(z), valueAt(10), setOf(0, 1), wait)
			z.write(15)
			z.sites[0].reaches, z.sites[1].reaches = 15, 15
			z.expect(name+" after a write", read(z), valueAt(15), setOf(0, 1), 2*wait)
			if got := z.horizons(); !slices.Equal(got, []message.Seq{15, 15}) {
				t.Errorf("after a write, the questions of a %s name the horizons %v", name, got)
			}
		}
	}
}

func TestARenewalWaitsAtTheBarrier(t *testing.T) {
	z := besideWrites(t)
	z.pass(maxAgeTicks / 2)
	z.expect("a renewal", z.getStale(), valueAt(10), z.everyone(), barrierTicks)
}

func TestAnEarlyQuestionNamesTheHighestHorizonOfItsReads(t *testing.T) {
	z := withHorizon(t)
	z.write(12)
	pending := z.request()
	z.Ask(Read{Token: 2, Op: []byte("op"), Deadline: never, Stale: z.staleness()})
	z.reply(pending, 15)
	z.advance(15, 0, 1)
	z.Ask(Read{Token: 3, Op: []byte("op"), Deadline: never, Stale: z.staleness()})
	z.finish(2)
	if got := z.horizons(); !slices.Equal(got, []message.Seq{15}) {
		t.Errorf("I8: the questions name the horizons %v", got)
	}
}

// finish fails on a question that does not decode. v0.8 also counts the horizon towards the size of an indexed one.
func TestAnEarlyQuestionLeavesRoomForItsHorizon(t *testing.T) {
	const limit = message.MaxIndexedBytes
	for _, x := range []struct{ reads, bytes int }{{message.MaxReads, 1}, {2, limit / 2}, {1, limit}} {
		z := withHorizon(t)
		for token := range uint64(x.reads) {
			op := make([]byte, x.bytes)
			z.Ask(Read{Token: token + 1, Op: op, Deadline: never, Kind: IndexedRead, Stale: z.staleness()})
		}
		z.finish(x.reads)
		for _, q := range z.questions {
			if size := (len(q.Ops)-1)*x.bytes + message.HorizonBytes; q.Early && size > limit {
				t.Errorf("%+v: a question has %d bytes", x, size)
			}
		}
	}
}

// A write in slot 20 is acknowledged. Replica 0 lags and replica 1 lies. Replica 2 has prepared the write, and its
// early answer would be the third low claim.
func TestAnEarlyAnswerIsNoClaim(t *testing.T) {
	z := newZones(t, 1, 1, 0, 3)
	z.getStale()
	z.pass(10)
	z.advance(20, 3)
	z.sites[2].barrier, z.sites[2].reaches = 50, 20
	z.Ask(Read{Token: 1, Op: []byte("op"), Deadline: never, Kind: IndexedRead, Exact: true})
	z.Ask(Read{Token: 2, Op: []byte("op"), Deadline: never, Stale: z.staleness()})
	z.out.Done = nil
	for range 10 {
		z.pass(1)
		for _, done := range z.out.Done {
			if done.Token == 1 && string(done.Result) != valueAt(20) {
				t.Fatalf("I8: the linearizable range has %q", done.Result)
			}
		}
	}
	if len(z.out.Done) == 0 {
		t.Error("the stale read has not ended")
	}
}

// Otherwise ordinary reads would find their first rounds late, and would hold that against the near replicas.
func TestEarlyAnswersDoNotHideTheWaitAtTheBarrier(t *testing.T) {
	z := newZones(t, 0, 0, 0, 0)
	z.write(10)
	for id := range z.sites {
		z.sites[id].barrier = barrierTicks
	}
	z.Ask(Read{Token: 2, Op: []byte("op"), Deadline: never})
	for range 2 * peakTicks {
		z.getWithin(Staleness{MaxAge: AnyAge})
		z.pass(1)
	}
	if got := z.latency(); got != barrierTicks {
		t.Errorf("the latency is %d ticks, want %d", got, barrierTicks)
	}
}
