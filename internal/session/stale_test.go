package session

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/pbft/message"
)

const (
	maxAge      = 5 * time.Second
	maxAgeTicks = message.Ticks(maxAge / tick)
)

func (z *zones) staleness() Staleness {
	now := time.Duration(z.now) * tick
	return Staleness{Began: Instant{now, now}, MaxAge: maxAge}
}

func (z *zones) getWithin(s Staleness) string {
	z.t.Helper()
	z.Ask(Read{Token: 1, Op: []byte("op"), Deadline: z.now + 1000, Stale: s})
	return z.finish(1)
}

func (z *zones) getStale() string {
	z.t.Helper()
	return z.getWithin(z.staleness())
}

func (z *zones) rangeStale() string {
	z.t.Helper()
	z.Ask(Read{Token: 1, Op: []byte("op"), Deadline: z.now + 1000, Kind: IndexedRead, Exact: true, Stale: z.staleness()})
	return z.finish(1)
}

// withHorizon is threeZones after a renewal at slot 10.
func withHorizon(t *testing.T) *zones {
	z := threeZones(t)
	z.expect("the first read", z.getStale(), valueAt(10), z.everyone(), 2)
	z.pass(10)
	return z
}

// isolated is withHorizon after the other zones have gone on to slot 20.
func isolated(t *testing.T) *zones {
	z := withHorizon(t)
	z.advance(20, 2, 3, 4, 5)
	z.expect("a read within the bound", z.getStale(), valueAt(10), setOf(0, 1), 0)
	return z
}

func TestStaleReadsStayInTheirZoneAndRenewAhead(t *testing.T) {
	z, renewals := withHorizon(t), 0
	for z.now < 5*maxAgeTicks+50 {
		if z.getStale(); z.got == z.everyone() {
			renewals++
		} else if z.got != setOf(0, 1) {
			t.Fatalf("replicas %06b were asked", z.got)
		}
		if z.took != 0 {
			t.Fatalf("the read at tick %d took %d ticks", z.now, z.took)
		}
		z.pass(1)
	}
	if renewals != 10 {
		t.Errorf("%d renewals in five times the maximum age", renewals)
	}
}

func TestAHorizonEnds(t *testing.T) {
	for name, change := range map[string]func(*zones, *Staleness){
		"on the monotonic clock": func(_ *zones, s *Staleness) { s.Began = Instant{Monotonic: tick + maxAge + 1} },
		"on the wall clock":      func(_ *zones, s *Staleness) { s.Began.Wall = tick + maxAge + 1 },
		"with its era":           func(_ *zones, s *Staleness) { s.Era++ },
		"with its epoch": func(z *zones, _ *Staleness) {
			next, shared := *z.cfg, z.recency
			next.Epoch++
			z.Follow(&next)
			z.ShareRecency(shared)
		},
	} {
		z := isolated(t)
		s := z.staleness()
		change(z, &s)
		if got := z.getWithin(s); got != valueAt(20) {
			t.Errorf("%s: the read has %q", name, got)
		}
	}
}

// A renewal counts from when it was sent, however late its answers are.
func TestASlowRenewalGivesAnOldHorizon(t *testing.T) {
	z := threeZones(t)
	z.Ask(Read{Token: 1, Op: []byte("op"), Deadline: never, Stale: z.staleness()})
	z.step()
	z.Clock(z.now+maxAgeTicks+1, &z.out)
	for _, d := range z.inbox {
		z.ReceiveRead(d.from, d.answer, &z.out)
	}
	z.out.Reset()
	z.advance(20, 2, 3, 4, 5)
	if got := z.getStale(); got != valueAt(20) {
		t.Errorf("the read has %q", got)
	}
}

func TestARenewalOfAnEarlierEraSetsNoHorizon(t *testing.T) {
	z := threeZones(t)
	z.Ask(Read{Token: 2, Op: []byte("op"), Deadline: never, Stale: z.staleness()})
	z.step()
	z.advance(20, 2, 3, 4, 5)
	z.sites[4].pausedTo = z.now + 50
	s := z.staleness()
	s.Era++
	z.Ask(Read{Token: 3, Op: []byte("op"), Deadline: never, Stale: s})
	z.Cancel(func(uint64) bool { return true })
	z.pass(10)
	if got := z.getWithin(s); got != valueAt(20) {
		t.Errorf("the read has %q", got)
	}
}

func TestAStaleReadSeesTheWritesOfAllSessions(t *testing.T) {
	z, writer := isolated(t), threeZones(t)
	writer.cfg = z.cfg
	writer.ShareRecency(z.recency)
	writer.write(20)
	if got := z.getStale(); got != valueAt(20) {
		t.Errorf("the read has %q", got)
	}
}

func TestNearReplicasCatchUp(t *testing.T) {
	for name, read := range map[string]func(*zones) string{"get": (*zones).getStale, "range": (*zones).rangeStale} {
		z := withHorizon(t)
		z.sites[0].slot, z.sites[1].reaches = 12, 12
		z.expect(name+" after a mismatch", read(z), valueAt(12), setOf(0, 1), 0)
		z.write(15)
		z.sites[0].reaches, z.sites[1].reaches = 15, 15
		z.expect(name+" after a write", read(z), valueAt(15), setOf(0, 1), 0)
	}
}

func TestALongStaleRangeStaysInItsZone(t *testing.T) {
	z := withHorizon(t)
	for id := range z.sites {
		z.sites[id].declines = message.ReadRefused
	}
	z.expect("a long range", z.rangeStale(), valueAt(10), setOf(0, 1), 0)
}

func TestALockSendsOneReadOutOfItsZone(t *testing.T) {
	z := withHorizon(t)
	for range 20 {
		z.sites[0].declines, z.sites[1].declines = message.ReadRetry, message.ReadRetry
		z.expect("a read of a locked key", z.getStale(), valueAt(10), z.everyone(), 2)
	}
	z.sites[0].declines, z.sites[1].declines = message.ReadRows, message.ReadRows
	z.expect("a read of another", z.getStale(), valueAt(10), setOf(0, 1), 0)
}

func TestALiarCannotVouchForAnOldState(t *testing.T) {
	for _, claim := range []message.Seq{1, 10, 20, 1 << 60} {
		z := threeZones(t)
		z.sites[0].slot, z.sites[0].forged = claim, valueAt(10)
		z.advance(20, 2, 3, 4, 5)
		for range 20 {
			if got := z.getStale(); got != valueAt(20) {
				t.Fatalf("I8: a liar claims slot %d, and the read has %q", claim, got)
			}
			z.pass(10)
		}
	}
}

// Each case would give a horizon that the lagging neighbour has reached.
func TestARenewalCountsOneClaimOfEachReplica(t *testing.T) {
	for name, early := range map[string]func(z *zones, nonce uint64){
		"a liar answers again and again": func(z *zones, nonce uint64) {
			for range z.cfg.Size().Quorum() {
				z.ReceiveRead(0, &message.ReadAnswer{Nonce: nonce, Seq: 10, Items: rows(0, 0, 10, valueAt(10)).Items}, &z.out)
			}
		},
		"replicas have no room for it, and so pass no barrier": func(z *zones, nonce uint64) {
			for _, from := range []int{4, 5} {
				z.ReceiveRead(from, &message.ReadAnswer{Nonce: nonce, Seq: 10}, &z.out)
			}
		},
	} {
		z := threeZones(t)
		z.advance(20, 2, 3, 4, 5)
		z.Ask(Read{Token: 1, Op: []byte("op"), Deadline: z.now + 1000, Stale: z.staleness()})
		z.step()
		early(z, z.questions[0].Nonce)
		z.finish(1)
		if got := z.getStale(); got != valueAt(20) {
			t.Errorf("I8: %s, and the next read has %q", name, got)
		}
	}
}

func TestFurtherClaimsLowerAnInflatedHorizon(t *testing.T) {
	z := threeZones(t)
	z.sites[2].slot, z.sites[2].forged = 1<<60, valueAt(10)
	z.getStale()
	z.pass(10)
	z.expect("a read", z.getStale(), valueAt(10), setOf(0, 1), 0)
}

// The other replicas are not asked for the liar's slot, and the neighbour that waits for it in vain keeps its place.
func TestAnInventedSlotCostsOnlyItsInventor(t *testing.T) {
	for name, read := range map[string]func(*zones) string{"get": (*zones).getStale, "range": (*zones).rangeStale} {
		z := withHorizon(t)
		z.sites[1] = site{slot: 1 << 60, forged: "forged"}
		for !z.isAvoided(1) && !t.Failed() {
			z.expect("a "+name, read(z), valueAt(10), z.everyone(), lateTicks+2)
			if z.isAvoided(0) {
				t.Errorf("after a %s, the correct neighbour is avoided", name)
			}
		}
	}
}

func TestAFaultyNeighbourCostsAboutAQuorumRead(t *testing.T) {
	for name, fault := range map[string]site{
		"stopped":   {pausedTo: never},
		"lying":     {slot: 10, forged: "forged"},
		"lagging":   {slot: 5},
		"dawdling":  {slot: 10, roundTrip: 7}, // it answers pings at once, and reads as late as the farthest replicas
		"inflating": {slot: 1 << 60, forged: "forged"},
		"recanting": {slot: 1 << 60, forged: "forged", recanted: valueAt(10)},
	} {
		z, slow := withHorizon(t), 0
		z.sites[1] = fault
		for range 1000 {
			if got := z.getStale(); got != valueAt(10) {
				t.Fatalf("I8: %s: the read has %q", name, got)
			}
			if z.took > 2 {
				slow++
			}
			z.pass(1)
		}
		if slow > 20 {
			t.Errorf("%s: %d of 1,000 reads took longer than a quorum read", name, slow)
		}
	}
}

func TestAReadOfAnyAgeFollowsTheLastWriteAndRenewsNothing(t *testing.T) {
	z, s := threeZones(t), Staleness{MaxAge: AnyAge}
	z.expect("a read before any write", z.getWithin(s), valueAt(10), setOf(0, 1, 2, 3), 2)
	z.write(10)
	z.advance(20, 2, 3, 4, 5)
	z.pass(10 * maxAgeTicks)
	z.expect("one long after a write", z.getWithin(s), valueAt(10), setOf(0, 1), 0)
	z.write(20)
	if got := z.getWithin(s); got != valueAt(20) {
		t.Errorf("after a write, the read has %q", got)
	}
}

// The write that has ended the era is in slot 20, and its reply was lost.
func TestALateReplyFromAnEarlierEraGivesAReadOfAnyAgeNoHorizon(t *testing.T) {
	z, s := withHorizon(t), Staleness{MaxAge: AnyAge, Era: 1}
	early := z.request()
	z.advance(20, 2, 3, 4, 5)
	z.getWithin(s)
	z.reply(early, 10)
	if got := z.getWithin(s); got != valueAt(20) {
		t.Errorf("the read has %q", got)
	}
}

// A keyspace's cached replies move with it, and still name the slots of the group that has executed their requests.
func TestTheSlotOfARequestThatHasFollowedAMoveIsNoHorizon(t *testing.T) {
	for _, slot := range []message.Seq{1, 5000} {
		z := threeZones(t)
		moved, target := z.request(), *z.cfg
		target.Group++
		timing := z.timing
		z.Follow(&target)
		z.ShareTiming(timing)
		z.getStale()
		z.advance(20, 2, 3, 4, 5)
		z.reply(moved, slot)
		if got := z.getStale(); got != valueAt(20) {
			t.Errorf("after a reply with slot %d, the read has %q", slot, got)
		}
		z.advance(20, 0, 1)
		z.pass(2 * avoidTicks)
		z.getStale()
		z.pass(10)
		z.expect("a later read", z.getStale(), valueAt(20), setOf(0, 1), 0)
	}
}

// Whatever replicas answer, and whenever, no read takes a step that readTransitions forbids, and each ends once.
func TestRandomAnswersEndEveryReadOnce(t *testing.T) {
	for seed := range uint64(200) {
		random, z := rand.New(rand.NewPCG(seed, 0)), threeZones(t)
		ended := make([]int, 40)
		for step := 0; z.now < 400; step++ {
			if step < len(ended) {
				z.queueRandomRead(random, uint64(step+1))
			}
			z.Flush(&z.out)
			sends := z.out.Sends
			z.out.Sends = nil
			for _, s := range sends {
				z.answerAtRandom(random, s)
			}
			z.inbox = slices.DeleteFunc(z.inbox, func(d delivery) bool {
				if d.at <= z.now {
					z.ReceiveRead(d.from, d.answer, &z.out)
				}
				return d.at <= z.now
			})
			z.Clock(z.now+message.Ticks(random.IntN(3)), &z.out)
		}
		for _, done := range z.out.Done {
			ended[done.Token-1]++
		}
		if slices.Min(ended) != 1 || slices.Max(ended) != 1 {
			t.Fatalf("seed %d: the reads have ended %v times", seed, ended)
		}
	}
}

func (z *zones) queueRandomRead(random *rand.Rand, token uint64) {
	r := Read{Token: token, Op: []byte("op"), Deadline: z.now + 200, Page: random.IntN(8) == 0}
	r.Exact = !r.Page && random.IntN(2) == 0
	if random.IntN(2) == 0 {
		r.Kind = IndexedRead
	}
	if random.IntN(2) == 0 {
		r.Stale = z.staleness()
	}
	z.Ask(r)
}

func (z *zones) answerAtRandom(random *rand.Rand, s message.Send) {
	m, err := message.Decode(z.cfg, s.Frame)
	if err != nil {
		z.t.Fatal(err)
	}
	q, isRead := m.Read()
	z.padding = []int{0, 0, 1000, 5000}[random.IntN(4)]
	for id := range z.sites {
		if !isRead || (s.To != id && s.To != message.ToAll) {
			continue
		}
		z.sites[id] = site{slot: 10, roundTrip: message.Ticks(random.IntN(3))}
		switch random.IntN(12) {
		case 0, 1:
			z.sites[id].slot, z.sites[id].reaches = message.Seq(9+random.IntN(4)), 12
		case 2:
			z.sites[id].pausedTo = z.now + message.Ticks(random.IntN(300))
		case 3:
			z.sites[id].declines = message.ReadKind(1 + random.IntN(2))
		}
		z.answer(id, q)
	}
}
