package session

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/pbft/message"
)

func TestAReadAsksTheNearestQuorum(t *testing.T) {
	z := threeZones(t)
	for range 2 * quiet {
		z.expect("a read", z.get(), valueAt(10), setOf(0, 1, 2, 3), 2)
	}
}

func TestAReadTakesNoLongerThanTheNearestQuorum(t *testing.T) {
	z := newZones(t, 0, 0, 7, 7, 6, 6)
	z.expect("a read", z.get(), valueAt(10), setOf(0, 1, 4, 5), 6)
}

func TestAReadAsksAllWhileDistancesAreUnknown(t *testing.T) {
	z := threeZones(t)
	for id := range 3 {
		z.SetRoundTrip(id, 0)
	}
	z.expect("a read", z.get(), valueAt(10), z.everyone(), 2)
}

func TestEquallyNearReplicasShareTheReads(t *testing.T) {
	z, asked := newZones(t, 0, 0, 0, 0), make([]int, 4)
	for range 4 * message.MaxReads {
		z.get()
		for id := range asked {
			if z.got.Has(id) {
				asked[id]++
			}
		}
	}
	if want := slices.Repeat([]int{3 * message.MaxReads}, 4); !slices.Equal(asked, want) {
		t.Errorf("the replicas got %v reads, want %v", asked, want)
	}
}

func TestLongResultsComeFromNearReplicasInTurn(t *testing.T) {
	z, sent := threeZones(t), make([]int, 6)
	z.padding = 64 << 10
	for range message.MaxReads {
		z.get()
		for _, q := range z.questions {
			sent[q.Full]++
		}
	}
	if want := []int{32, 32, 0, 0, 0, 0}; !slices.Equal(sent, want) {
		t.Errorf("the replicas sent %v results, want %v", sent, want)
	}
	for range 20 {
		z.write(11)
		if source := Designated(z.session, z.number, 6); source > 1 {
			t.Fatalf("replica %d is to send the result of request %d", source, z.number)
		}
	}
}

// The nearest replica has no equal, so it would otherwise be the source of every question.
func TestANearReplicaThatSendsNoResultsWastesLittleTime(t *testing.T) {
	const ticks = 2000
	for name, fault := range map[string]site{"digests": {slot: 10, withholds: true}, "another state": {slot: 9}} {
		z, lost := newZones(t, 0, 2, 2, 2), message.Ticks(0)
		z.padding, z.sites[0] = 2*message.ShortResult, fault
		for z.now < ticks {
			z.get()
			lost += z.took - 2
			z.pass(1)
		}
		if lost > ticks/10 {
			t.Errorf("%s: reads have lost %d ticks of %d", name, lost, ticks)
		}
	}
}

func TestAQuietReplicaRegainsItsPlace(t *testing.T) {
	z := threeZones(t)
	z.sites[0].pausedTo, z.timing.disagreesUntil = never, never
	for !z.isQuiet(0) {
		z.get()
	}
	z.sites[0].pausedTo, z.timing.disagreesUntil = 0, 0
	for range quiet {
		z.get()
	}
	z.expect("a read", z.get(), valueAt(10), setOf(0, 1, 2, 3), 2)
}

// The pause costs one read 20 ms. The replica gets no other before it has answered, and then its share again.
func TestAPausedReplicaDelaysOneRead(t *testing.T) {
	z := newZones(t, 0, 0, 0, 0)
	z.sites[1].pausedTo = z.now + 20
	var delays []message.Ticks
	for z.now < z.sites[1].pausedTo {
		if z.get(); z.took > 0 {
			delays = append(delays, z.took)
		}
		z.pass(1)
	}
	if !slices.Equal(delays, []message.Ticks{lateTicks}) {
		t.Errorf("reads were delayed by %v ticks", delays)
	}
	z.pass(1)
	z.get()
	first := z.got
	if z.get(); !(first | z.got).Has(1) {
		t.Error("the replica is not asked after its pause")
	}
}

// It answers each question just after the others have, and so is never silent for long.
func TestAReplicaThatIsAlwaysLateWastesLittleTime(t *testing.T) {
	const ticks = 10_000
	z := newZones(t, 0, 0, 0, 0)
	z.sites[1].roundTrip = lateTicks + 1
	var lost message.Ticks
	for z.now < ticks {
		z.get()
		lost += z.took
		z.pass(1)
	}
	if lost == 0 || lost > ticks*4/100 {
		t.Errorf("reads have lost %d ticks of %d", lost, ticks)
	}
}

func TestALiarInTheFirstRoundIsNamedAndLeftOut(t *testing.T) {
	z := threeZones(t)
	z.sites[0].forged = "forged"
	z.expect("the first read", z.get(), valueAt(10), z.everyone(), 6)
	if len(z.out.Accused) != 1 || z.out.Accused[0].Replica != 0 {
		t.Errorf("I6: accused %v", z.out.Accused)
	}
	z.pass(avoidTicks + creditTicks)
	if got := z.get(); got != valueAt(10) || z.got.Has(0) || z.got.Len() != 4 {
		t.Errorf("a later read has %q from replicas %06b", got, z.got)
	}
}

func TestReadsAskAllWhileAnswersDiffer(t *testing.T) {
	z := threeZones(t)
	z.advance(11, 1, 2, 3, 4, 5)
	z.expect("the read that meets a write", z.get(), valueAt(11), z.everyone(), 6)
	z.advance(11, 0)
	z.expect("the next", z.get(), valueAt(11), z.everyone(), 2)
	z.pass(disagreementTicks)
	z.expect("one after a quiet second", z.get(), valueAt(11), setOf(0, 1, 2, 3), 2)
}

// The other zones execute a write while each question is on its way to them.
func TestQuorumReadsBesideWritesKeepStaleReadsNear(t *testing.T) {
	z := newZones(t, 0, 0, 6, 6, 7, 7)
	z.getStale()
	for slot := message.Seq(11); slot < 13; slot++ {
		z.pass(disagreementTicks)
		z.advance(slot, 2, 3, 4, 5)
		z.get()
		z.advance(slot, 0, 1)
		if z.getStale(); z.got != setOf(0, 1) {
			t.Fatalf("after slot %d, a stale read goes to the replicas %06b", slot, z.got)
		}
	}
}

func TestReadsOfOneQuestionAskTheOthersOnce(t *testing.T) {
	z := newZones(t, 0, 0, 0, 0)
	z.sites[1].pausedTo = never
	for token := range uint64(8) {
		z.Ask(Read{Token: token, Op: []byte("op"), Deadline: 1000})
	}
	z.Flush(&z.out)
	z.Clock(z.now+lateTicks, &z.out)
	if z.Flush(&z.out); len(z.out.Sends) != 4 {
		t.Errorf("%d frames for one question to four replicas", len(z.out.Sends))
	}
}

// Answers that have arrived while the client was paused are not late.
func TestAPausedClientAsksNoOthers(t *testing.T) {
	z := threeZones(t)
	z.Ask(Read{Token: 1, Op: []byte("op"), Deadline: 1000})
	z.step()
	z.Clock(z.now+100, &z.out)
	for _, d := range z.inbox {
		z.ReceiveRead(d.from, d.answer, &z.out)
	}
	if z.Flush(&z.out); len(z.out.Done) != 1 || len(z.out.Sends) != 0 {
		t.Errorf("%d reads are done, and %d frames were sent", len(z.out.Done), len(z.out.Sends))
	}
}

func TestAFirstRoundAllowsForItsDistance(t *testing.T) {
	z := newZones(t, 0, 15, 30, 40)
	z.expect("a read", z.get(), valueAt(10), setOf(0, 1, 2), 30)
	if len(z.questions) != 1 {
		t.Errorf("%d questions", len(z.questions))
	}
}
