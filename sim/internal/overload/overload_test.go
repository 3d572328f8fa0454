package overload

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/test/testenv"
)

const lan = 200 * time.Microsecond

// allowedIdle is what is not due to admission: a round trip, and a tick each for batching and for the sample.
func (s Scenario) allowedIdle() time.Duration { return 2*s.Delay + 2*tick }

// allowedNodeIdle has no round trip, because what waits is at the node already, or backs off.
const allowedNodeIdle = 2 * tick

// expectNoHarm runs a scenario, in which no correct host may fail, be taken for hostile, or wait for idle nodes.
func expectNoHarm(t *testing.T, s Scenario) Result {
	t.Helper()
	r := Run(s)
	harmed := r.LongestIdle > s.allowedIdle() || slices.Max(r.NodeIdle[:]) > allowedNodeIdle
	for i, f := range r.Fleets {
		harmed = harmed || s.Fleets[i].Attack == None && f.Failed+f.Wasteful+f.Displaced+f.LostLeases > 0
	}
	if harmed {
		t.Errorf("%+v\ngives %+v", s, r)
	}
	return r
}

func TestClientWithManyKeyspacesIsNoFlood(t *testing.T) {
	for _, eager := range []bool{false, true} {
		expectNoHarm(t, Scenario{Fleets: []Fleet{{Hosts: 1, Callers: 512, Keyspaces: 2000, Eager: eager}}, Slowdown: 2, Delay: lan, Duration: 3 * time.Second})
	}
}

// correctShape returns one to three fleets, whose calls the nodes can all answer in half of their timeout.
func correctShape(seed uint64) Scenario {
	random := rand.New(rand.NewPCG(seed, 0))
	upTo := func(most int) int { // small numbers are as likely as large ones
		for most > 1 && random.IntN(3) == 0 {
			most = (most + 7) / 8
		}
		return 1 + random.IntN(most)
	}
	s := Scenario{Seed: seed, Slowdown: upTo(4), Delay: time.Duration(upTo(200)) * 100 * time.Microsecond, Duration: 2 * time.Second}
	if random.IntN(3) == 0 {
		s.StallAt, s.Stall = time.Second, time.Duration(upTo(1500))*time.Millisecond
	}
	fleets := 1 + random.IntN(3)
	calls := 2400 / s.Slowdown / fleets
	for range fleets {
		f := Fleet{Hosts: upTo(upTo(calls)), Keyspaces: upTo(2000), Eager: random.IntN(3) == 0}
		f.Keys, f.Networks, f.Callers = upTo(f.Hosts), upTo(f.Hosts), upTo(calls/f.Hosts)
		s.Fleets = append(s.Fleets, f)
	}
	return s
}

func TestCorrectClientsOfAnyShape(t *testing.T) {
	seeds := testenv.Runs(128)
	if testenv.CurrentTier() == testenv.Long {
		seeds = 1000
	}
	for seed := range seeds {
		t.Run(strconv.FormatUint(seed, 10), func(t *testing.T) { expectNoHarm(t, correctShape(seed)) })
	}
}

// These shapes need a rule that few others do.
func TestNoNodeIdlesForAdmission(t *testing.T) {
	for name, seed := range map[string]uint64{"quotas on long links": 128, "pauses that outlast the load": 281, "more callers than the pool takes": 838} {
		t.Run(name, func(t *testing.T) { expectNoHarm(t, correctShape(seed)) })
	}
}

func TestThreeTimesTheCapacity(t *testing.T) {
	const seconds = 10
	for name, f := range map[string]Fleet{
		"one client":           {Hosts: 1},
		"many keyspaces":       {Hosts: 1, Keyspaces: 2000},
		"a key for each host":  {Hosts: 200},
		"one key":              {Hosts: 200, Keys: 1},
		"eager hosts":          {Hosts: 200, Eager: true},
		"gateways with shards": {Hosts: 20, Keys: 4, Keyspaces: 256},
		"hosts with shards":    {Hosts: 200, Keyspaces: 256},
	} {
		t.Run(name, func(t *testing.T) {
			if f.Hosts != 20 {
				testenv.FullTier(t)
			}
			f.LoadFrom, f.Callers = 2*time.Second, 1000/f.Hosts
			s := Scenario{Fleets: []Fleet{f}, Slowdown: 4, Delay: lan, WarmUp: 3 * time.Second, Duration: 5 * time.Second}
			capacity := expectNoHarm(t, s).Fleets[0].Served / 2
			for { // fuller requests are cheaper, so the capacity is the most that any load gets served
				f.Callers, f.Rate = 0, 3*capacity/f.Hosts+1
				s.Fleets[0], s.Duration = f, s.WarmUp+seconds*time.Second
				r := Run(s).Fleets[0]
				served := r.Served / seconds
				t.Logf("%d of %d writes a second are served", served, f.Rate*f.Hosts)
				if 10*served < 8*capacity || r.Wasteful > 0 {
					t.Errorf("the capacity is %d, and the result %+v", capacity, r)
				}
				if 10*served <= 11*capacity {
					return
				}
				capacity = served
			}
		})
	}
}
