package overload

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/test/testenv"
)

const (
	timeout = 5 * time.Second // the default of package client
	// allowedIdle is for how long a client's quota stays in force after another's last reply, and a tick to notice its end.
	allowedIdle = 100*time.Millisecond + 2*tick
)

func (r Result) harmless() bool {
	return r.Failed == 0 && r.Wasteful == 0 && r.LongestIdle <= allowedIdle
}

func TestClientWithManyKeyspacesIsNoFlood(t *testing.T) {
	s := Scenario{Fleets: []Fleet{{Hosts: 1, Keys: 1, Callers: 512, Keyspaces: 2000, Timeout: timeout}}, Slowdown: 2, Delay: 200 * time.Microsecond, Duration: 3 * time.Second}
	if r := Run(s); !r.harmless() {
		t.Errorf("the result is %+v", r)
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
	s := Scenario{Slowdown: upTo(4), Delay: time.Duration(upTo(200)) * 100 * time.Microsecond, Duration: 2 * time.Second}
	if random.IntN(3) == 0 {
		s.StallAt, s.Stall = time.Second, time.Duration(upTo(1500))*time.Millisecond
	}
	fleets := 1 + random.IntN(3)
	calls := 2400 / s.Slowdown / fleets
	for range fleets {
		f := Fleet{Hosts: upTo(upTo(calls)), Keyspaces: upTo(2000), Timeout: timeout}
		f.Keys, f.Callers = upTo(f.Hosts), upTo(calls/f.Hosts)
		s.Fleets = append(s.Fleets, f)
	}
	return s
}

func TestCorrectClientsOfAnyShape(t *testing.T) {
	for run := range testenv.Runs(128) {
		seed := 19 + run // the first in which backups fetch most requests of a host
		s := correctShape(seed)
		if r := Run(s); !r.harmless() {
			t.Errorf("seed %d: %+v gives %+v", seed, s, r)
		}
	}
}

// The flood's hosts also send valid requests, with which they earn repeats.
func TestFloodOfRepeatsCostsOthersLittle(t *testing.T) {
	correct := Fleet{Hosts: 8, Keys: 8, Callers: 4, Keyspaces: 4, Timeout: timeout}
	s := Scenario{Fleets: []Fleet{correct, correct}, Slowdown: 2, Delay: 200 * time.Microsecond, Duration: 2 * time.Second}
	fair := Run(s).Done / 2
	s.Fleets[1].Flood = 100
	if r := Run(s); !r.harmless() || r.Done < fair || r.Flooders == 0 {
		t.Errorf("beside a flood the result is %+v, and a fair share is %d writes", r, fair)
	}
}
