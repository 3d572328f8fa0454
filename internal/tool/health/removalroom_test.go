package health

import (
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/tool/scalesim"
	"github.com/tagma-db/tagma/pbft"
)

// Every disk is roomy, so only the sizes of the groups show that no replica fits.
func TestRemovalIsJudgedWithTheSizesOfTheGroups(t *testing.T) {
	c := model(t, scalesim.Options{Nodes: 5, GroupSize: 4})
	c.Now += 60_000
	for id := range c.Nodes {
		c.Edit(func(d *directory.Directory) { d.SetDisk(id, directory.Disk{Bytes: 1000}) })
	}
	s := directorytest.Convicted(c.Snapshot, 1, pbft.ChargeEquivocation, 0)
	for bytes, want := range map[int64]struct{ removal, progress string }{150: {"due", "are taking over"}, 170: {"no spare", "have no room"}} {
		sizes := Sizes{}
		for _, g := range s.LiveGroups() {
			sizes[g.ID] = directory.Usage{Bytes: bytes}
		}
		if l := liarsOf(sizes.asReports(s), nil)[0]; l.Removal != want.removal || sizes.Nodes(s)[1].Removal != want.removal || !strings.Contains(l.Progress, want.progress) {
			t.Errorf("with groups of %d bytes: %+v, want %v", bytes, l, want)
		}
	}
}
