package sizing

import (
	"math"
	"testing"
	"time"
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
		"disk":            {e.Node.DiskBytes, 2*591*versions + 1012<<20},
		"disk writes":     {e.Node.DiskRate, 2 * 5000 * 4912},
		"network":         {e.Node.NetworkRate, 2 * 8 * (1935e3 + 6030e3)},
		"growth":          {e.DailyGrowth, 591 * 5000 * 86400},
		"gateway cores":   {e.Gateways.Cores, 1},
		"gateway network": {e.Gateways.NetworkRate, 2 * 8 * 4 * 1935e3},
		"series":          {e.SeriesBytes, 38 * 261 * versions},
		"backup disk":     {e.Backup.DiskBytes, (38*261 + 2*591 + 400) * versions},
		"backup time":     {e.BackupSeconds, 7 * 40.4},
		"restore time":    {e.RestoreSeconds, 7 * 20.2},
		"rebuild time":    {e.RebuildSeconds, 7 * 30.3},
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
