package twophase

import (
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
)

func reading(key string) []Claim { return []Claim{{Lo: []byte(key), Hi: []byte(key + "\x00")}} }

func TestReadsNeitherEndNorCrowdOutTheReservationOfAWrite(t *testing.T) {
	for _, waitingReads := range []int{0, maxReservations} {
		k := newNetwork(t, "a")["a"]
		for i := range waitingReads {
			k.prepare(Accepted, manifest(10+i, "a", "b"), true, writes(fmt.Sprint(i)))
			k.Admit(reading(fmt.Sprint(i)))
		}
		k.prepare(Accepted, manifest(1, "a", "b"), true, reads("k"))
		if k.Admit(writing("k")) || !k.Admit(reading("k")) {
			t.Fatal("I21: a read lock must stop writes, and only those")
		}
		k.Cancel(manifest(1, "a", "b"), alice)
		k.at(start + 1)
		k.prepare(Conflict, manifest(2, "a", "b"), true, reads("k"))
		if k.Idle() || !k.Admit(writing("k")) {
			t.Fatal("the write does not end its reservation")
		}
		k.prepare(Accepted, manifest(2, "a", "b"), true, reads("k"))
	}
}

// The reader keeps a stock of places, and cancels each part before anybody may urge it.
func TestQueueLetsNoReaderStarveAWriter(t *testing.T) {
	const step, lockSteps, arrival = 100, 4, 30
	for _, queuedFor := range []string{"k", "idle"} {
		for _, placeSteps := range []int{5, 25} {
			k, locks := newNetwork(t, "a")["a"], map[int]*Manifest{}
			k.prepare(Accepted, manifest(-1, "a", "b"), true)
			for i, turn := 0, false; !turn; i++ {
				k.at(start + int64(i*step))
				for age := range placeSteps {
					k.Queue(Caller{1, uint64(100 + i - age)}, []Key{reads(queuedFor)})
				}
				part := Part{Keys: []Key{reads("k")}, Caller: Caller{1, uint64(100 + i - placeSteps)}}
				if m := manifest(i, "a", "b"); k.Refuses(m, alice, wire.Digest{}, part.Keys) == Accepted && !k.OutOfTurn(part.Caller, part.Keys) {
					k.Prepare(m, part, true)
					locks[i] = m
				}
				k.Leave(part.Caller)
				if m := locks[i-lockSteps]; m != nil {
					k.Cancel(m, alice)
				}
				if i >= arrival {
					turn, _ = k.Queue(Caller{2, 1}, []Key{writes("k")})
				}
				if waited := (i - arrival) * step; waited > 1250 {
					t.Fatalf("beside places of %d ms for %q, a writer has waited %d ms", placeSteps*step, queuedFor, waited)
				}
			}
			k.requirePasses(Caller{2, 1}, true, writes("k"))
			k.Leave(Caller{2, 1})
			k.requirePasses(Caller{Owner: 3}, true, writes("k")) // a client that cannot queue
		}
	}
}

func TestQueueKeepsAReadersTurnWhileItWaitsForAWriteLock(t *testing.T) {
	k, reader, writer := newNetwork(t, "a")["a"], Caller{1, 1}, Caller{2, 1}
	k.prepare(Accepted, manifest(1, "a", "b"), true, writes("k"))
	k.requirePlace(reader, false, 0, reads("k"))
	k.requirePlace(writer, false, 1, writes("k"))
	k.at(start + foreignWait - 1)
	k.Cancel(manifest(1, "a", "b"), alice)
	k.requirePlace(writer, false, 1, writes("k"))
	k.requirePlace(reader, true, 0, reads("k"))
}

func TestQueueSeesEveryKeyOfALargePart(t *testing.T) {
	k := newNetwork(t, "a")["a"]
	k.prepare(Accepted, manifest(1, "a", "b"), true)
	var keys []Key
	for i := range maxFootprint + 1 {
		keys = append(keys, reads(fmt.Sprint(i)))
	}
	for _, key := range keys {
		k.requirePlace(Caller{1, 1}, true, 0, writes(string(key.Name)))
		k.requirePasses(Caller{2, 1}, false, keys...)
	}
	k.requirePlace(Caller{2, 1}, false, 1, keys...)
	k.openQueue().penalize(2, footprintOf(keys), k.Present)
	k.at(start + 1)
	k.requirePasses(Caller{1, 1}, true, keys...) // the stored row decodes
}
