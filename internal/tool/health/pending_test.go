package health

import "testing"

func TestPendingSaysWhetherAnOperatorIsNeeded(t *testing.T) {
	group := func(state string, verdicts ...string) Group {
		g := Group{N: 4, F: 1, Quorum: 3, State: state, Healthy: state == GroupHealthy}
		for id, verdict := range verdicts {
			g.Replicas = append(g.Replicas, Replica{ID: id, Seat: id, Verdict: verdict})
		}
		return g
	}
	healthy, withLiar, withDown := group(GroupHealthy, OK, OK, OK, OK), group(GroupDegraded, OK, OK, Lying, OK), group(GroupDegraded, OK, Down, OK, OK)
	condemned := group(GroupNoQuorum, OK, Down, Down, OK)
	condemned.Condemned = true
	convicted := func(removal string) []Liar {
		return []Liar{{Node: 2, Standing: Convicted, Kind: "equivocation", Removal: removal, Progress: removal}}
	}
	seated := convicted("done")
	seated[0].Seats = 3
	const conviction = "node 2 is convicted of lying in group 0 (equivocation); "
	for _, c := range []struct {
		group    Group
		liars    []Liar
		changing bool
		what     string
		outlook  Outlook
	}{
		{withDown, nil, false, "node 1 is down", MayEnd},
		{group(GroupNoQuorum, Unknown, Down, Down, Repairing), nil, false, "group 0: no quorum; nodes 1 and 2 are down; node 3 is repairing", MayEnd},
		{group(GroupDiverged, Diverged, Diverged, Unknown, Unknown), nil, true, "group 0: states differ; nodes 0 and 1 are diverged", Stalled},
		{condemned, nil, false, "group 0: condemned; nodes 1 and 2 are down", Stalled},
		{condemned, nil, true, "group 0: condemned; nodes 1 and 2 are down", MayEnd},
		{healthy, nil, false, "the groups need an evicted node to survive the failure of a zone", Stalled},
		{withLiar, nil, false, "node 2 is lying", Stalled},
		{withLiar, convicted("no spare"), false, conviction + "no spare", Stalled},
		{withLiar, convicted("disabled"), true, conviction + "disabled", MayEnd},
		{withLiar, convicted("due"), false, conviction + "due", MayEnd},
		{withDown, convicted("done"), false, conviction + "done; node 1 is down", MayEnd},
		{healthy, convicted("done"), false, conviction + "done", Final},
		{withLiar, seated, false, conviction + "done", Stalled},
	} {
		got := Report{Groups: []Group{c.group}, Liars: c.liars, Settled: !c.changing}.Pending()
		if got.What != c.what || got.Outlook != c.outlook {
			t.Errorf("got %+v, want %q with outlook %d", got, c.what, c.outlook)
		}
	}
}
