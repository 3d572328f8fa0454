package health

import (
	"regexp"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/tool/scalesim"
)

func model(t *testing.T, o scalesim.Options) *scalesim.Cluster {
	t.Helper()
	c, err := scalesim.New(o, nil)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestImpactOfMovingAKeyspace(t *testing.T) {
	c, name := model(t, scalesim.Options{Nodes: 8, GroupSize: 4, Organisations: 8}), []byte("shop")
	for _, target := range c.LiveGroups() {
		if owner := c.Owner(name); target != owner {
			for _, id := range target.Seats.Nodes {
				if owner.Seats.Of(c.Nodes[id].Key) < 0 {
					c.Nodes[id].Organisation = c.Nodes[target.Seats.Nodes[0]].Organisation
				}
			}
			was := labelKinds[0].exposures(membersOf(c.Snapshot, owner), survivesCompromise)
			if is := labelKinds[0].exposures(membersOf(c.Snapshot, target), survivesCompromise); len(was) == 0 && len(is) > 0 {
				var i Impact
				if i.HandOver(Preview{Before: c.Snapshot, After: c.Snapshot}, owner.ID, target.ID); len(i.Warnings) != 1 {
					t.Errorf("%+v", i)
				}
				return
			}
		}
	}
	t.Fatal("no group is weaker than the owner")
}

func TestForecastCopesWithWorkUnderWay(t *testing.T) {
	for name, begin := range map[string]func(*directory.Group){
		"a split": func(g *directory.Group) { g.Orders.Task = directory.Split{{Key: 1, Levels: 1}}.Task(1) },
		"a restore": func(g *directory.Group) {
			g.Orders.Task = directory.RestoreTask{Phase: directory.RestoreCancelled}.Task(1)
		},
		"a recovery": func(g *directory.Group) { g.Successor = 99 },
	} {
		before := model(t, scalesim.Options{Nodes: 6, GroupSize: 4}).Snapshot
		begin(before.Group(1))
		after, err := before.Preview(&directory.Resize{Size: 5}, 1)
		if err != nil {
			t.Fatal(err)
		}
		var i Impact
		if i.Forecast(t.Context(), before, after); len(i.Effects) == 0 {
			t.Errorf("during %s, a resize has no effect: %+v", name, i)
		}
	}
}

func TestImpactOnOperators(t *testing.T) {
	head := func(threshold, operators int) *directory.Head {
		return &directory.Head{Threshold: threshold, Operators: make([]directory.Operator, operators)}
	}
	for want, heads := range map[string][2]*directory.Head{
		"^$":                          {head(2, 3), head(3, 4)},
		"^The threshold falls from 3": {head(3, 4), head(1, 4)},
		"^2 of 4 operators":           {head(2, 3), head(2, 4)},
		"^If one operator key":        {head(3, 4), head(3, 3)},
	} {
		var i Impact
		if i.CompareOperators(heads[0], heads[1]); !regexp.MustCompile(want).MatchString(strings.Join(i.Warnings, " ")) {
			t.Errorf("want %s: %+v", want, i)
		}
	}
}
