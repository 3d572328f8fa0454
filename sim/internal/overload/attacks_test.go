package overload

import (
	"testing"
	"time"
)

// The attacks of `tagma-live attacks` that admission control must contain, and a few more. The replicas'
// own rules contain the others, which package sim simulates.
func TestAttacks(t *testing.T) {
	victim := Fleet{Hosts: 1, Callers: 64}
	newcomer := Fleet{Hosts: 1, StartAt: 7 * time.Second}
	calm := Scenario{Fleets: []Fleet{victim, newcomer}, Slowdown: 2, Delay: lan, MaxLinks: 1000, WarmUp: time.Second, Duration: 2 * time.Second}
	usual := Run(calm).Fleets[0].Served
	for name, c := range map[string]struct {
		attacker Fleet
		percent  int // of its throughput that the victim keeps; it has a right to about half beside a key with valid calls
	}{
		"invalid-signatures": {Fleet{Hosts: 4, Keys: 1, Attack: InvalidSignatures}, 95},
		"retransmission":     {Fleet{Hosts: 1, Callers: 1, Think: time.Second, Attack: Retransmission}, 95},
		"junk":               {Fleet{Hosts: 1, Attack: Junk}, 95},
		"light-neighbour":    {Fleet{Hosts: 1, Callers: 1, Think: 20 * time.Millisecond, Attack: Greedy}, 90},
		"neighbour":          {Fleet{Hosts: 1, Callers: 64, Attack: Greedy}, 50},
		"valid-flood":        {Fleet{Hosts: 4, Keys: 1, Callers: 256, Attack: Greedy}, 50},
		"large-requests":     {Fleet{Hosts: 4, Keys: 1, Callers: 4, Bytes: 1 << 20, Attack: Greedy}, 33},
		"sessions":           {Fleet{Hosts: 1, Attack: Sessions}, 40},
		"scans":              {Fleet{Hosts: 1, Attack: Scans}, 40},
		"handshakes":         {Fleet{Hosts: 64, Networks: 1, Attack: Churn}, 95},
		"strangers":          {Fleet{Hosts: 1000, Networks: 1, Attack: Strangers}, 95},
		"strangers-spread":   {Fleet{Hosts: 900, Attack: Strangers}, 80},
		"slow-loris":         {Fleet{Hosts: 1200, Networks: 1, Attack: SlowLoris}, 90},
		"connections":        {Fleet{Hosts: 1200, Keys: 1, Networks: 1, Attack: Greedy}, 50},
	} {
		t.Run(name, func(t *testing.T) {
			s, seconds := calm, 1
			if c.attacker.Hosts >= 64 { // it attacks the connections, and a newcomer must get in
				s.Duration, seconds = 8*time.Second, 7
			}
			s.Fleets = []Fleet{victim, newcomer, c.attacker}
			r := Run(s)
			v, late := r.Fleets[0], r.Fleets[1]
			kept := 100 * v.Served / (usual * seconds)
			t.Logf("the victim keeps %d%%", kept)
			if kept < c.percent || v.Failed+v.Wasteful+v.Displaced > 0 || seconds > 1 && late.Joined == 0 {
				t.Errorf("the result is %+v", r)
			}
		})
	}
}

// The nodes are quiet while their disks write a large request. That must not let the next one in.
func TestLargeRequestsGainNothingFromSlowDisks(t *testing.T) {
	s := Scenario{Fleets: []Fleet{{Hosts: 1, Callers: 64}}, Slowdown: 1, Delay: lan, DiskByte: 80 * time.Nanosecond, WarmUp: time.Second, Duration: 3 * time.Second}
	usual := Run(s).Fleets[0].Served
	s.Fleets = append(s.Fleets, Fleet{Hosts: 4, Keys: 1, Callers: 4, Bytes: 1 << 20, Attack: Greedy})
	if r := Run(s); 3*r.Fleets[0].Served < usual {
		t.Errorf("the victim alone gets %d writes, and the result is %+v", usual, r)
	}
}

// Nodes that share a core cannot spare even the usual rate of one network.
func TestNetworkThatOnlyWastesGetsFewHandshakes(t *testing.T) {
	const seconds = 30
	r := Run(Scenario{Fleets: []Fleet{{Hosts: 16, Keys: 1, Networks: 1, Attack: Churn}}, Slowdown: 4, Delay: lan, Duration: seconds * time.Second})
	if f := r.Fleets[0]; f.Handshakes > groupSize*seconds*15 {
		t.Errorf("the result is %+v", f)
	}
}

func TestKeyCannotRefillTheNodesForEver(t *testing.T) {
	const hosts = 2000
	r := Run(Scenario{Fleets: []Fleet{{Hosts: hosts, Keys: 1, Networks: 1, Attack: SlowChurn}}, Slowdown: 1, Delay: lan, MaxLinks: hosts, Duration: 35 * time.Second})
	if f := r.Fleets[0]; f.Joined != hosts || f.Handshakes > groupSize*(hosts+35*70) {
		t.Errorf("the result is %+v", f)
	}
}

// Strangers claim to be returning, and one of them waits at every moment.
func TestNewcomerGetsInBesideFalseClaimsFromItsAddress(t *testing.T) {
	r := Run(Scenario{Fleets: []Fleet{
		{Hosts: 2, Networks: 1, Attack: Strangers},
		{Hosts: 1, AmongFirst: true, StartAt: 2 * time.Second},
	}, Slowdown: 1, Delay: lan, Duration: 6 * time.Second})
	if f := r.Fleets[1]; f.Joined != 1 || f.TurnedAway > 0 {
		t.Errorf("the result is %+v", r)
	}
}

func TestOperatorGetsInBesideAFloodFromItsAddress(t *testing.T) {
	r := Run(Scenario{Fleets: []Fleet{
		{Hosts: 1000, Networks: 1, Attack: Strangers},
		{Hosts: 1, Operator: true, AmongFirst: true, StartAt: time.Second},
	}, Slowdown: 1, Delay: lan, Duration: 2 * time.Second})
	if r.Fleets[1].Joined != 1 {
		t.Errorf("the result is %+v", r)
	}
}

func TestVotesDoNotWaitForClients(t *testing.T) {
	r := Run(Scenario{Fleets: []Fleet{{Hosts: 300, Callers: 8, Keyspaces: 8, LoadFrom: time.Second}}, Slowdown: 1, Delay: lan, Duration: 2 * time.Second})
	if r.SlowestVote > 30*time.Millisecond {
		t.Errorf("the result is %+v", r)
	}
}

// The real replica also limits the rate of such frames, so it keeps far more of its time.
func TestFaultyReplicaCannotStopTheClients(t *testing.T) {
	r := Run(Scenario{Fleets: []Fleet{{Hosts: 1, Callers: 8, LoadFrom: time.Second}, {Hosts: 1, Attack: Fetches}}, Slowdown: 2, Delay: lan, Duration: 2 * time.Second})
	if f := r.Fleets[0]; f.Served == 0 || f.Slowest > 100*time.Millisecond {
		t.Errorf("the result is %+v", r)
	}
}
