package overload

import (
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/test/testenv"
)

const ttl = 15 * time.Second // as in the fleet benchmark

// expectLeases runs a scenario in which all hosts of the first fleet must get a lease, and keep it.
func expectLeases(t *testing.T, s Scenario) Result {
	t.Helper()
	r := Run(s)
	t.Logf("%+v", r)
	if f := r.Fleets[0]; f.Holding != s.Fleets[0].Hosts || f.LostLeases+f.Wasteful+f.Displaced > 0 {
		t.Error("not all hosts have kept their leases")
	}
	return r
}

func TestTenThousandHostsKeepTheirLeases(t *testing.T) {
	testenv.FullTier(t)
	for _, shared := range []int{0, 1} {
		expectLeases(t, Scenario{Fleets: []Fleet{{Hosts: 10_000, Keys: shared, Networks: shared, Lease: ttl}}, Slowdown: 1, Delay: lan, MaxLinks: 12_000,
			ReplaceAt: 40 * time.Second, RestartAt: 55 * time.Second, Outage: time.Second, Duration: 75 * time.Second})
		if testenv.CurrentTier() != testenv.Long {
			return
		}
	}
}

// Four nodes on two slow cores are about as fast as these.
func TestFleetReturnsAfterARestart(t *testing.T) {
	s := Scenario{Fleets: []Fleet{{Hosts: 1000, Lease: ttl}}, Slowdown: 7, Delay: lan, RestartAt: 35 * time.Second, Outage: 2 * time.Second, Duration: 55 * time.Second}
	expectLeases(t, s)
	s.Slowdown, s.Outage = 1, 8*time.Second // long enough for an ordinary back-off to miss the end
	expectLeases(t, s)
}

func TestFleetJoinsAsFastAsTheCPUAllows(t *testing.T) {
	for _, shared := range []int{0, 1} {
		r := expectLeases(t, Scenario{Fleets: []Fleet{{Hosts: 1000, Keys: shared, Networks: shared, Lease: ttl}}, Slowdown: 2, Delay: lan, Duration: 5 * time.Second})
		if r.Fleets[0].LastJoin > 3*time.Second || r.LongestIdle > 2*tick { // the work alone takes 2.5 s
			t.Error("the nodes have idled")
		}
	}
}

func TestNewcomersDoNotCostEarlierHostsTheirLeases(t *testing.T) {
	for _, shared := range []int{0, 1} {
		early := Fleet{Hosts: 100, Keys: shared, Networks: shared, Lease: ttl}
		late := Fleet{Hosts: 1500, Keys: shared, Networks: shared, Lease: ttl, StartAt: 10 * time.Second}
		r := expectLeases(t, Scenario{Fleets: []Fleet{early, late}, Slowdown: 20, Delay: lan, Duration: 55 * time.Second})
		if f := r.Fleets[1]; f.Joined < early.Hosts || f.LostLeases > 0 {
			t.Error("too few newcomers have got in, or too many")
		}
	}
}

func TestFullNodesGiveEachHostAQuorumOrNothing(t *testing.T) {
	const room = 200
	r := Run(Scenario{Fleets: []Fleet{{Hosts: 3 * room, Keys: 1, Networks: 1, Lease: ttl}}, Slowdown: 1, Delay: lan, MaxLinks: room, Duration: 30 * time.Second})
	if f := r.Fleets[0]; f.Holding < room*9/10 || f.LostLeases+f.Displaced > 0 || f.Handshakes > 20*3*room {
		t.Errorf("the result is %+v", f)
	}
}

// A second key makes the share of the first one count.
func TestHostsKeepTheirLeasesWhileTheirKeyFloods(t *testing.T) {
	expectLeases(t, Scenario{Fleets: []Fleet{
		{Hosts: 50, Keys: 1, Lease: 2 * time.Second},
		{Hosts: 4, Keys: 1, AmongFirst: true, Callers: 200, Keyspaces: 200, LoadFrom: 4 * time.Second},
		{Hosts: 1, Callers: 64, LoadFrom: 4 * time.Second},
	}, Slowdown: 6, Delay: lan, Duration: 12 * time.Second})
}

func TestRenewalsPassTheCallsOfTheirOwnFleet(t *testing.T) {
	expectLeases(t, Scenario{Fleets: []Fleet{
		{Hosts: 200, Keys: 1, Lease: 3 * time.Second, Callers: 1, Bytes: 4 << 10, LoadFrom: 8 * time.Second},
		{Hosts: 4, Callers: 256, LoadFrom: 8 * time.Second},
	}, Slowdown: 4, Delay: lan, Duration: 16 * time.Second})
}

func TestRepeatsDuringALongStallAreNoFlood(t *testing.T) {
	r := expectLeases(t, Scenario{Fleets: []Fleet{{Hosts: 4, Lease: 5 * time.Minute}}, Slowdown: 1, Delay: lan, StallAt: 90 * time.Second, Stall: 150 * time.Second, Duration: 4 * time.Minute})
	if r.Fleets[0].LeastLeft > time.Minute+time.Second {
		t.Error("no renewal has waited for the disks")
	}
}
