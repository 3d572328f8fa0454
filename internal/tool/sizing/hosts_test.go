package sizing

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/jobs"
)

func TestPack(t *testing.T) {
	for _, x := range []struct{ nodes, groupSize, zones, cores, hosts, each int }{
		{40, 4, 0, 16, 8, 5},
		{12, 4, 0, 64, 4, 3},
		{28, 7, 0, 64, 4, 7},
		{18, 6, 3, 64, 6, 3},
		{21, 6, 3, 9, 9, 3},
		{4, 4, 0, 1, 4, 1},
		{2, 1, 0, 8, 1, 2},
	} {
		p := Cluster{Nodes: x.nodes, GroupSize: x.groupSize, HostCores: x.cores}.Pack(x.zones, nil)
		if p.Hosts != x.hosts || p.NodesPerHost != x.each || p.MemoryBytes != int64(x.each)*minNodeMemory {
			t.Errorf("%+v gives %+v", x, p)
		}
	}
	busy := &Estimate{Node: Host{Cores: 5, DiskBytes: 100}}
	if p := (Cluster{Nodes: 24, GroupSize: 4, HostCores: 16}).Pack(0, busy); p.Hosts != 8 || p.DiskBytes != 300 {
		t.Errorf("nodes that need five cores give %+v", p)
	}
}

func TestBackupsFollowTheCores(t *testing.T) {
	load, c := Load{Keys: 500e6, KeyBytes: 35, ValueBytes: 1000}, Cluster{Nodes: 12, GroupSize: 4, Groups: 12, HostCores: 1}
	alone := load.Estimate(c)
	for cores, want := range map[int]int64{0: 12, 4: 4, 5: 4, 64: 12} {
		c.HostCores = cores
		e := load.Estimate(c)
		if e.Backup.Cores != want || e.BackupSeconds > alone.BackupSeconds/want+1 || e.RestoreSeconds >= alone.RestoreSeconds/2 || e.RebuildSeconds != alone.RebuildSeconds {
			t.Errorf("%d cores give %+v, and one gives %+v", cores, e, alone)
		}
		if got := jobs.ForHost(int(want), e.Backup.MemoryBytes); got != int(want) {
			t.Errorf("the planned host with %d cores runs %d jobs", want, got)
		}
	}
	c.HostCores, load.Keys = 0, 1e6
	if e := load.Estimate(c); e.Backup.Cores != 1 {
		t.Errorf("a small backup gets %d cores", e.Backup.Cores)
	}
}
