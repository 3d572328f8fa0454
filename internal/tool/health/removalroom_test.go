package health

import (
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/tool/scalesim"
)

// Every disk is roomy, so only the sizes of the groups show that no replica fits.
func TestRemovalIsJudgedWithTheSizesOfTheGroups(t *testing.T) {
	c := model(t, scalesim.Options{Nodes: 5, GroupSize: 4})
	c.Now += 60_000
	for id := range c.Nodes {
		c.Edit(func(d *directory.Directory) { d.SetDisk(id, directory.Disk{Bytes: 1000}) })
	}
	s := directorytest.Convicted(c.Snapshot, 1, message.ChargeEquivocation, 0)
	for bytes, want := range map[int64]struct{ removal, progress string }{150: {"due", "are taking over"}, 170: {"no spare", "have no room"}} {
		sizes := Sizes{}
		for _, g := range s.LiveGroups() {
			sizes[g.ID] = directory.Usage{Bytes: bytes}
		}
		if l := liarsOf(s, removalsNow(sizes.asReports(s)), nil)[0]; l.Removal != want.removal || sizes.Nodes(s)[1].Removal != want.removal || !strings.Contains(l.Progress, want.progress) {
			t.Errorf("with groups of %d bytes: %+v, want %v", bytes, l, want)
		}
	}
}

func TestRemovalNamesASuccessorThatHasToWait(t *testing.T) {
	c := model(t, scalesim.Options{Nodes: 5, GroupSize: 4})
	c.Now = time.Now().Add(-time.Hour).UnixMilli()
	for range 30 {
		for _, level := range []directory.DiskLevel{directory.Full, directory.Fair} {
			c.Now += 60_000
			for id := range c.Nodes {
				c.Edit(func(d *directory.Directory) { d.SetDisk(id, directory.Disk{Level: level}) })
			}
		}
	}
	s := directorytest.Convicted(c.Snapshot, 1, message.ChargeEquivocation, 0)
	if l := liarsOf(s, removalsNow(s), nil)[0]; l.Removal != "no spare" || !strings.Contains(l.Progress, "keep changing their disk reports") {
		t.Errorf("the liar is %+v", l)
	}
}

func TestConvictionsShareOneListOfNodes(t *testing.T) {
	const nodes = 200
	s := model(t, scalesim.Options{Nodes: nodes, GroupSize: 4}).Snapshot
	allocations := func(convicted ...int) float64 {
		for _, id := range convicted {
			s = directorytest.Convicted(s, id, message.ChargeEquivocation, s.Nodes[id].Groups[0])
		}
		return testing.AllocsPerRun(1, func() { liarsOf(s, removalsNow(s), nil) })
	}
	if one, five := allocations(10), allocations(20, 30, 40, 50); five > 2*one {
		t.Errorf("one conviction costs %v allocations, and five cost %v", one, five)
	}
}
