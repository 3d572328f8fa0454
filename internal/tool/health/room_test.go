package health

import (
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/tool/scalesim"
)

func TestForecastWarnsOnlyIfTheDataDoesNotFit(t *testing.T) {
	for diskBytes, warns := range map[int64]bool{6 << 30: true, 20 << 30: false} {
		c, sizes := model(t, scalesim.Options{Nodes: 8, GroupSize: 4}), Sizes{}
		c.Now += 60_000
		for id := range c.Nodes {
			c.Edit(func(d *directory.Directory) { d.SetDisk(id, directory.Disk{Bytes: diskBytes}) })
		}
		for _, g := range c.LiveGroups() {
			sizes[g.ID] = directory.Usage{Bytes: 1 << 30}
		}
		if err := c.Drain(4, 5, 6, 7); err != nil {
			t.Fatal(err)
		}
		var i Impact
		i.ForecastRoom(t.Context(), c.Snapshot, sizes, scalesim.Keyspace{})
		if strings.Contains(strings.Join(i.Warnings, ""), "does not fit: node 0 lacks") != warns {
			t.Errorf("with disks of %s, the warnings are %q", Bytes(diskBytes), i.Warnings)
		}
	}
}

func TestUndoIsSafeToPaste(t *testing.T) {
	c := model(t, scalesim.Options{Nodes: 12, GroupSize: 4})
	for _, command := range []directory.Command{&directory.SetNodeState{Nodes: []int{4, 5, 6, 7, 8}, State: directory.Leaving}, &directory.Resize{Size: 7}} {
		if err := c.Run(command); err != nil {
			t.Fatal(err)
		}
	}
	c.Edit(func(d *directory.Directory) { d.SetHealth(5, directory.Down) })
	s := *directorytest.Convicted(c.Snapshot, 6, message.ChargeEquivocation, c.Nodes[6].Groups[0])
	s.Waiting.Moves = []directory.MoveKeyspace{{Keyspace: []byte("a; rm b")}}
	got := undoOf(&s, []Liar{{Node: 7}})
	if len(got) != 3 || !slices.Equal(got[:2], []string{"node drain 4 8 --undo", "group resize 4"}) || !strings.HasPrefix(got[2], "keyspace move 'a; rm b' ") {
		t.Errorf("the commands are %q", got)
	}
}
