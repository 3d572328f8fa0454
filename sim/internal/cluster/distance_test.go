package cluster

import (
	"fmt"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
)

// continents has the round trips between four zones.
var continents = [][]millis{{0, 70, 90, 150}, {70, 0, 150, 100}, {90, 150, 0, 230}, {150, 100, 230, 0}}

// evenlyApart returns the round trips between four zones that are all equally far from each other.
func evenlyApart(roundTrip millis) [][]millis {
	all := make([][]millis, len(firstFour))
	for zone := range all {
		all[zone] = slices.Repeat([]millis{roundTrip}, len(all))
		all[zone][zone] = 0
	}
	return all
}

// foundApart starts one group with a node in each of four zones, and returns a client in the first.
func (w *world) foundApart(roundTrips [][]millis) *client {
	w.zones = firstFour
	w.found(setup{nodes: len(firstFour), groups: [][]int{firstFour}, keyspaces: 1, settings: []string{"probe-interval", "1h"}})
	w.net.roundTrips = roundTrips
	c := w.user(w.truth.spaces[0])
	c.do(increment)
	w.sleep(5 * second)
	return c
}

// countFrames counts by kind what the nodes send each other from now on.
func (w *world) countFrames() map[message.Kind]int {
	counts := map[message.Kind]int{}
	w.net.drop = func(from, to *node, f *wire.Frame) bool {
		if from != nil && to != nil {
			counts[message.Kind(f.Kind)]++
		}
		return false
	}
	return counts
}

// putSized submits a put with a value of so many bytes.
func (c *client) putSized(size int) *operation {
	unique := len(c.w.truth.ops)
	return c.submit(kv.Put{Key: numbered(unique % 16), Value: fmt.Append(make([]byte, size), unique)}.Encode(), directory.Write)
}

// Requests above 32 KiB wait until a quorum holds them. The window must not take that round for a queue.
func TestDistantCallersAreNotThrottled(t *testing.T) {
	testenv.Slow(t)
	const callers, size = 256, 4000
	for name, c := range map[string]struct {
		roundTrips [][]millis
		longPut    millis // the latency of a long request on an idle path
	}{"continents": {continents, 300}, "300 ms": {evenlyApart(300), 900}} {
		t.Run(name, func(t *testing.T) {
			runScript(t, func(w *world) {
				u, done := w.foundApart(c.roundTrips), 0
				var call func()
				call = func() {
					u.putSized(size).then = func() {
						done++
						if done < 6*callers {
							w.after(0, call)
						}
					}
				}
				for range callers {
					call()
				}
				w.await("the window to open", func() bool { return done >= 4*callers })
				began := w.now
				w.await("the puts", func() bool { return done >= 6*callers })
				w.require(w.now-began < 3*c.longPut, "each caller needed %d ms for two puts", w.now-began)
				w.await("the last puts", u.idle)
			})
		})
	}
}

func TestDistantReplicasRepeatNothing(t *testing.T) {
	const puts = 5
	for name, roundTrips := range map[string][][]millis{"continents": continents, "300 ms": evenlyApart(300)} {
		t.Run(name, func(t *testing.T) {
			runScript(t, func(w *world) {
				u := w.foundApart(roundTrips)
				sent := w.countFrames()
				for range puts {
					u.do(increment)
					w.sleep(3 * second) // for a checkpoint
				}
				w.require(sent[message.KindStatus] == 0 && sent[message.KindPrepare] == puts*3*3 && sent[message.KindCommit] == puts*4*3,
					"%d puts took these frames, by kind: %v", puts, sent)
			})
		})
	}
}

// The one distant member may be a liar that delays its answers.
func TestSlowMemberDoesNotDelayRetransmissions(t *testing.T) {
	runScript(t, func(w *world) {
		u := w.foundApart([][]millis{{0, 0, 0, 450}, {0, 0, 0, 450}, {0, 0, 0, 450}, {450, 450, 450, 0}})
		asked := false
		w.net.drop = func(from, to *node, f *wire.Frame) bool {
			asked = asked || from == w.nodes[1] && message.Kind(f.Kind) == message.KindStatus
			return to == w.nodes[1] && message.Kind(f.Kind) == message.KindCommit && !asked
		}
		u.begin(increment)
		w.within(150, "a replica to ask for the votes that it has lost", func() bool { return asked })
		w.await("the put", u.idle)
	})
}

// The client has no link to one backup, which therefore fetches each request from the others.
func TestDistantReplicaFetchesARequestOnce(t *testing.T) {
	for _, size := range []int{1000, 100_000} {
		runScript(t, func(w *world) {
			u, copies := w.foundApart(evenlyApart(300)), 0
			w.net.drop = func(from, to *node, f *wire.Frame) bool {
				request := to == w.nodes[3] && message.Kind(f.Kind) == message.KindRequest
				if request && from != nil {
					copies++
				}
				return request && from == nil
			}
			u.putSized(size)
			w.sleep(5 * second)
			w.require(u.idle() && copies == 1, "a request of %d bytes was copied %d times", size, copies)
		})
	}
}

func TestPrimaryFollowsEachChangeOfThePreferredZone(t *testing.T) {
	runScript(t, func(w *world) {
		w.foundApart(continents)
		for _, id := range []int{3, 0, 3, 2} {
			w.configure("preferred-zone", w.zoneOf(id))
			w.within(20*second, fmt.Sprint("node ", id, " to lead"), w.nodes[id].core.Replica(0).Host.Plane().Leads)
		}
	})
}
