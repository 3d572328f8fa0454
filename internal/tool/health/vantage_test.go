package health

import (
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/tool/scalesim"
	"github.com/tagma-db/tagma/internal/transport"
)

// without judges a group of four to some of whose nodes this host has no connection.
func without(executes bool, missing, refusing []int) Group {
	g := newGroup()
	if !executes {
		g.answers = [][]client.Answer{make([]client.Answer, 4)}
	}
	for _, id := range slices.Concat(missing, refusing) {
		g.lose(id)
		if g.probes[id].Connected = false; slices.Contains(refusing, id) {
			g.probes[id].Failure = transport.Unwelcome.String() + ": no greeting"
		}
	}
	return g.judge()
}

func TestOnlyAConfirmedLossNamesARecovery(t *testing.T) {
	type ids = []int
	for name, c := range map[string]struct {
		g                Group
		cutOff, recorded ids
		state, advice    string
	}{
		"two are down":                 {without(false, ids{2, 3}, nil), nil, nil, GroupNoQuorum, "tagma recover"},
		"two are cut off":              {without(false, ids{2, 3}, nil), ids{2, 3}, nil, GroupUnknown, "--via 0"},
		"it executes without them":     {without(true, ids{2, 3}, nil), nil, nil, GroupUnknown, "--via 0"},
		"one down and two cut off":     {without(false, ids{0, 1, 3}, nil), ids{0, 1}, nil, GroupUnknown, "--via 2"},
		"two down and one cut off":     {without(false, ids{1, 2, 3}, nil), ids{1}, ids{2, 3}, GroupNoQuorum, "tagma recover"},
		"one is cut off":               {without(true, ids{3}, nil), ids{3}, nil, GroupDegraded, "this host cannot reach"},
		"three may serve elsewhere":    {without(false, ids{1, 2, 3}, nil), nil, nil, GroupNoQuorum, "1 of 4 replicas answer this host"},
		"nobody answers":               {without(false, ids{0, 1, 2, 3}, nil), nil, nil, GroupNoQuorum, "on another host"},
		"group 0 has seen them go":     {without(false, ids{0, 1, 2, 3}, nil), nil, ids{0, 1, 2, 3}, GroupNoQuorum, "tagma recover"},
		"one down and one hiding":      {without(false, ids{2, 3}, nil), ids{2}, nil, GroupNoQuorum, "tagma recover"},
		"one down and one refusing":    {without(false, ids{3}, ids{2}), nil, nil, GroupNoQuorum, "tagma recover"},
		"the last one refuses":         {without(false, ids{1, 2, 3}, ids{0}), nil, ids{1, 2, 3}, GroupNoQuorum, "tagma recover"},
		"one refuses, and it executes": {without(true, ids{3}, ids{2}), nil, nil, GroupUnknown, "--via 0"},
		"two refuse":                   {without(false, nil, ids{2, 3}), nil, nil, GroupUnknown, "revoked"},
		"the way out":                  {without(false, ids{0, 2, 3}, nil), nil, nil, GroupNoQuorum, UnconfirmedSteps},
		"the key is refused":           {without(false, ids{1, 2, 3}, ids{0}), nil, nil, GroupUnknown, "revoked"},
	} {
		c.g.allowForVantage(c.cutOff, func(id int) bool { return slices.Contains(c.recorded, id) })
		advice, lost := advise(c.g, surroundings{}), c.advice == "tagma recover"
		if c.g.State != c.state || !strings.Contains(advice, c.advice) || c.g.Lost() != lost || strings.Contains(advice, "recover") != lost || c.g.Healthy {
			t.Errorf("%s: %s, lost %t: %s", name, c.g.State, c.g.Lost(), advice)
		}
	}
}

func TestAnOldDirectoryConfirmsNoLoss(t *testing.T) {
	s := model(t, scalesim.Options{Nodes: 4, GroupSize: 4}).Snapshot
	s.Nodes[3].DownSince = 1
	for _, executes := range []bool{false, true} {
		if got := confirmedDown(s, []Group{without(executes, []int{3}, nil)})(3); got != executes {
			t.Errorf("group 0 executes: %t; the record counts: %t", executes, got)
		}
	}
}

func TestALiarThatHidesFromThisHostIsStillNamed(t *testing.T) {
	r := Report{Groups: []Group{without(true, []int{3}, nil)}}
	r.Groups[0].allowForVantage([]int{3}, nil)
	r.markLiars([]Liar{{Node: 3, Standing: Proven}})
	if got := advise(r.Groups[0], surroundings{}); !strings.Contains(got, "isolate node 3") {
		t.Error(got)
	}
}

func TestAGroupWithoutDataIsNotLost(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*directory.Snapshot, *directory.Group)
		empty  bool
	}{
		"retired meanwhile": {func(s *directory.Snapshot, g *directory.Group) { s.Groups[g.ID] = nil }, true},
		"being retired":     {func(_ *directory.Snapshot, g *directory.Group) { g.Merging, g.Ranges = true, nil }, true},
		"starting":          {func(_ *directory.Snapshot, g *directory.Group) { g.Status.Number, g.Ranges = 0, nil }, true},
		"still has data":    {func(_ *directory.Snapshot, g *directory.Group) { g.Merging = true }, false},
		"a member is down": {func(s *directory.Snapshot, g *directory.Group) {
			g.Merging, g.Ranges, s.Nodes[2].DownSince = true, nil, 1
		}, false},
	} {
		s, groups := model(t, scalesim.Options{Nodes: 8, GroupSize: 4}).Snapshot, []Group{without(false, []int{2, 3}, nil)}
		groups[0].Group = 1
		c.change(s, s.Group(1))
		excuseEmpty(s, groups)
		if g := groups[0]; (g.State == GroupEmpty) != c.empty || g.Healthy != c.empty || (advise(g, surroundings{}) == "") != c.empty {
			t.Errorf("%s: %+v", name, g)
		}
	}
}

func TestHavingNoDataExcusesNeitherALiarNorGroup0(t *testing.T) {
	s, groups := model(t, scalesim.Options{Nodes: 8, GroupSize: 4}).Snapshot, []Group{without(false, []int{2, 3}, nil), without(true, []int{3}, nil)}
	groups[1].Group, groups[1].Replicas[3].Verdict = 1, Lying
	for _, g := range groups {
		s.Group(g.Group).Status.Number, s.Group(g.Group).Ranges = 0, nil
	}
	excuseEmpty(s, groups)
	for _, g := range groups {
		if g.Healthy {
			t.Errorf("group %d is %s", g.Group, g.State)
		}
	}
}
