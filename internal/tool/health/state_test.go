package health

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/tool/scalesim"
)

func TestGroupStateAndPrimary(t *testing.T) {
	for _, c := range []struct {
		lost    []int
		stalled bool
		state   string
		primary int
	}{
		{nil, false, GroupHealthy, 1},
		{[]int{2}, false, GroupDegraded, 1},
		{[]int{1}, false, GroupDegraded, -1},
		{nil, true, GroupStalled, 1},
		{[]int{2, 3}, true, GroupNoQuorum, 1},
		{[]int{1, 3}, true, GroupNoQuorum, -1},
		{[]int{1, 2, 3}, true, GroupNoQuorum, -1},
		{[]int{0, 1, 2, 3}, true, GroupNoQuorum, -1},
	} {
		g := newGroup()
		for _, id := range c.lost {
			g.lose(id)
		}
		if c.stalled {
			g.answers = [][]client.Answer{make([]client.Answer, 4)}
		}
		got := g.judge()
		if got.State != c.state || got.Primary != c.primary {
			t.Errorf("%+v: %s with primary %d", c, got.State, got.Primary)
		}
		for _, r := range got.Replicas {
			if (r.Role == "primary") != (r.ID == c.primary) {
				t.Errorf("%+v: node %d is a %s", c, r.ID, r.Role)
			}
		}
	}
}

func TestAdviceNamesCommandsThatWork(t *testing.T) {
	g := newGroup()
	g.lose(2)
	g.lose(3)
	root, other := g.judge(), g.judge()
	other.Group = 1
	several := model(t, scalesim.Options{Nodes: 8, GroupSize: 4})
	check := func(s *directory.Snapshot, groups []Group, want ...string) {
		t.Helper()
		adviseAll(s, groups)
		for i, g := range groups {
			if !strings.Contains(g.Advice, want[i]) || len(s.Groups) > 1 && strings.Contains(g.Advice, "stop all nodes") {
				t.Errorf("group %d: %s; want %q", g.Group, g.Advice, want[i])
			}
		}
	}
	check(model(t, scalesim.Options{Nodes: 4, GroupSize: 4}).Snapshot, []Group{root}, "leave the other nodes running and run `tagma recover`,")
	check(several.Snapshot, []Group{root, other}, "leave the other nodes running", "bring back group 0 first")
	check(several.Snapshot, []Group{other}, "run `tagma recover`")
	if err := several.Run(&directory.Condemn{Group: 1}); err != nil {
		t.Fatal(err)
	}
	check(several.Snapshot, []Group{other}, "is condemned")
}

func TestNodeCondition(t *testing.T) {
	c := model(t, scalesim.Options{Nodes: 6, GroupSize: 4})
	check := func(id int, elapsed time.Duration, want string) {
		t.Helper()
		if got := Nodes(c.Snapshot)[id].Condition(time.UnixMilli(c.Now).Add(elapsed)); got != want {
			t.Errorf("node %d is %q, want %q", id, got, want)
		}
	}
	set := func(h directory.Health, ids ...int) {
		for _, id := range ids {
			c.Edit(func(d *directory.Directory) { d.SetHealth(id, h) })
		}
	}
	set(directory.Down, 0)
	check(0, 10*time.Minute, "active (down; eviction in 20m0s)")
	check(0, time.Hour, "active (down; eviction is due)")
	set(directory.Down, 1, 2)
	check(0, 0, "active (down; no eviction: too many nodes are down)")
	set(directory.Up, 0, 1, 2)

	if err := c.Drain(4, 5); err != nil {
		t.Fatal(err)
	}
	check(5, 0, "draining")
	if _, err := c.Settle(context.Background()); err != nil {
		t.Fatal(err)
	}
	check(5, 0, "drained")
	set(directory.Down, 0)
	check(0, 0, "active (down; no eviction: there is no spare node)")
}
