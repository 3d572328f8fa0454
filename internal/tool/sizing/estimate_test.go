package sizing

import (
	"math"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/internal/transport"
)

var (
	example  = Load{Puts: 5000, Keys: 1_000_000, KeyBytes: 35, ValueBytes: 128, History: 10 * time.Minute}
	oneGroup = Cluster{Nodes: 4, GroupSize: 4, Groups: 1}
)

func TestEstimateEqualsACalculationByHand(t *testing.T) {
	const versions = 1_000_000 + 5000*1200
	e := example.Estimate(oneGroup)
	for name, c := range map[string]struct {
		got  int64
		want float64
	}{
		"versions":        {e.Versions, versions},
		"cores":           {e.Node.Cores, 2},
		"memory":          {e.Node.MemoryBytes, 1<<30 + 100*versions},
		"disk":            {e.Node.DiskBytes, 2*616*versions + 1012<<20},
		"disk writes":     {e.Node.DiskRate, 2 * 5000 * (4912 + 0.312*4550)},
		"network":         {e.Node.NetworkRate, 2 * 8 * (1935e3 + 6030e3)},
		"growth":          {e.DailyGrowth, 616 * 5000 * 86400},
		"gateway cores":   {e.Gateways.Cores, 1},
		"gateway network": {e.Gateways.NetworkRate, 2 * 8 * 4 * 1935e3},
		"series":          {e.SeriesBytes, 38 * 286 * versions},
		"backup disk":     {e.Backup.DiskBytes, (38*286 + 2*616 + 400) * versions},
		"backup time":     {e.BackupSeconds, 7 * 41.6},
		"restore time":    {e.RestoreSeconds, 7 * 20.8},
		"rebuild time":    {e.RebuildSeconds, 7 * 31.2 * 1.625},
	} {
		if math.Abs(float64(c.got)-c.want) > c.want/100 {
			t.Errorf("%s: got %d, want %.0f", name, c.got, c.want)
		}
	}
}

func TestMoreLoadNeverNeedsLess(t *testing.T) {
	var before Estimate
	for rate := 1.0; rate < 1e6; rate *= 1.1 {
		l := example
		l.Puts, l.Gets, l.Events = rate, rate, rate
		e := l.Estimate(oneGroup)
		if e.Node.Cores < before.Node.Cores || e.Gateways.Cores < before.Gateways.Cores || e.Node.DiskBytes < before.Node.DiskBytes || before.NeedsMoreNodes && !e.NeedsMoreNodes {
			t.Fatalf("%.0f operations a second need %+v, and fewer need %+v", rate, e, before)
		}
		before = e
	}
	if !before.NeedsMoreNodes {
		t.Error("one group is said to carry a million puts a second")
	}
}

func TestNodesShareTheLoad(t *testing.T) {
	four, twelve := example.Estimate(oneGroup), example.Estimate(Cluster{Nodes: 12, GroupSize: 4, Groups: 12})
	if twelve.Node.NetworkRate > four.Node.NetworkRate/3+1 || twelve.Gateways != four.Gateways || twelve.Backup != four.Backup {
		t.Errorf("four nodes need %+v, and twelve %+v", four, twelve)
	}
}

// The rows are those of the benchmark's workload volume, on one node. Without its free space
// and its margin, the estimate must come within 15% of them.
func TestEstimateMatchesMeasuredStores(t *testing.T) {
	for _, m := range []struct {
		keys              int64
		valueBytes        int
		diskMiB, putBytes float64
	}{{4e6, 128, 2350, 4950}, {24e6, 128, 13240, 9500}, {5.5e6, 4096, 25014, 24300}} {
		e := Load{Puts: 1, Keys: m.keys, KeyBytes: 35, ValueBytes: m.valueBytes}.Estimate(oneGroup)
		disk, written := float64(e.Node.DiskBytes-garbageBytes-logBytes)/(1+freeShare)/(1<<20), float64(e.Node.DiskRate)/margin
		if math.Abs(disk/m.diskMiB-1) > 0.15 || math.Abs(written/m.putBytes-1) > 0.15 || e.Extrapolated {
			t.Errorf("%+v: the estimate is %.0f MiB and %.0f bytes for each put, extrapolated: %t", m, disk, written, e.Extrapolated)
		}
	}
	if e := (Load{Keys: 10e6, KeyBytes: 35, ValueBytes: 128}).Estimate(oneGroup); e.RebuildSeconds < 540 || e.RebuildSeconds > 660 {
		t.Errorf("a rebuild of 10 million keys took 10 minutes, and is estimated at %d s", e.RebuildSeconds)
	}
}

// With seven nodes in three zones, the nodes of the two smaller zones are in every group.
func TestEstimateIsForTheFullestNode(t *testing.T) {
	six, seven := example.Estimate(Cluster{6, 6, 1, 1, 0}), example.Estimate(Cluster{7, 6, 4, 7.0 / 6, 0})
	if seven.Node.DiskBytes < six.Node.DiskBytes || seven.Node.MemoryBytes < six.Node.MemoryBytes-1 {
		t.Errorf("six nodes need %+v, and seven only %+v", six.Node, seven.Node)
	}
}

func TestNodesAdmitTwoConnectionsOfEachHost(t *testing.T) {
	for _, x := range []struct {
		hosts, budgetMiB, openFiles int
	}{{0, 1024, 65536}, {2602, 1024, 65536}, {2603, 1280, 65536}, {10_000, 3840, 65536}, {30_000, 11520, 131072}} {
		e := Load{Keys: 1, KeyBytes: 1, Hosts: x.hosts, LeaseTTL: time.Minute}.Estimate(oneGroup)
		admitted := memory.Budget(e.BudgetBytes).Connections() / transport.LinkBytes
		if admitted < int64(2*x.hosts) || e.BudgetBytes != int64(x.budgetMiB)<<20 || e.OpenFiles != x.openFiles {
			t.Errorf("%+v: a budget of %d MiB admits %d connections, with %d files", x, e.BudgetBytes>>20, admitted, e.OpenFiles)
		}
	}
}

// Four nodes used 0.27 cores for 1,000 idle hosts with leases of 15 s.
func TestFleetCostsWhatWasMeasured(t *testing.T) {
	idle := Load{Hosts: 1000, LeaseTTL: 15 * time.Second}
	if got := 4 * idle.nodeCores(1); math.Abs(got-0.27) > 0.02 {
		t.Errorf("the idle hosts keep %.2f cores busy", got)
	}
	if shared, own := (Load{Gets: 20_000}), (Load{Gets: 20_000, Hosts: 1, LeaseTTL: time.Hour}); own.nodeCores(1) < 5*shared.nodeCores(1) {
		t.Errorf("gets of hosts keep %.2f cores busy, and those of a shared client %.2f", own.nodeCores(1), shared.nodeCores(1))
	}
}
