package health

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// zoned returns a healthy report with a node for each letter of zones, of which the first n form the group.
func zoned(n quorum.Size, zones string) *Report {
	r := &Report{Healthy: true, Groups: []Group{groupWithout(n)}}
	for id, zone := range zones {
		r.Nodes = append(r.Nodes, Node{ID: id, Zone: string(zone), State: directory.Active.String(), Eligible: true})
	}
	return r
}

func (r *Report) set(verdict string, ids ...int) *Report {
	for _, id := range ids {
		r.Groups[0].Replicas[id].Verdict, r.Groups[0].Replicas[id].Absent, r.Healthy = verdict, verdict == Down, false
	}
	return r
}

func (r *Report) seatless(state directory.NodeState, ids ...int) *Report {
	for _, id := range ids {
		r.Nodes[id].State, r.Nodes[id].Down = state.String(), true
	}
	return r
}

func TestSummaryUsesBothTolerances(t *testing.T) {
	for name, c := range map[string]struct {
		r               *Report
		healthy         bool
		canLose, canLie int
		summary         string
	}{
		"four zones":  {zoned(4, "abcd"), true, 1, 1, `^zone outage: survived.*\nzone compromise: survived`},
		"four in two": {zoned(4, "aAbb"), true, 1, 1, `^zone outage: NOT SURVIVED; .* "a" or "b" would stop the cluster\nzone compromise: not`},
		"one zone":    {zoned(4, "aaaa"), true, 1, 1, `^$`},
		"six":         {zoned(6, "abcabc"), true, 2, 1, `^zone outage: survived.*\nzone compromise: not survived; .* "a", "b" or "c"`},
		"nine":        {zoned(9, "abcabcabc"), true, 3, 2, `^zone outage: survived.*\nzone compromise: not`},
		"six, one down": {zoned(6, "abcabc").set(Down, 0), false, 1, 1,
			`^node 0 is down\nzone outage: NOT SURVIVED; the loss of zone "b" or "c" would`},
		"six, a zone down": {zoned(6, "abcabc").set(Down, 2, 5), false, 0, 1,
			`^zone "c" is down \(nodes 2 and 5\)\nzone outage: NOT SURVIVED; the loss of zone "a" or "b" would stop the cluster; for now, every group still serves\n`},
		"six, one liar":  {zoned(6, "abcdef").set(Lying, 0), false, 1, 0, `^zone outage: survived.*\nzone compromise: not survived; .* zone "b", `},
		"six, two liars": {zoned(6, "abcabc").set(Lying, 0, 1), false, 0, 0, `NOT SURVIVED`},
		"a zone is evicted": {zoned(4, "abcadd").seatless(directory.Evicted, 4, 5), false, 1, 1,
			`^zone "d" is down \(nodes 4 and 5\)\nzone outage: NOT SURVIVED; the loss of zone "a" would`},
		"a drained node is off": {zoned(4, "abcda").seatless(directory.Draining, 4), true, 1, 1, `^zone outage: survived`},
		"a node has returned":   {zoned(4, "abcd").seatless(directory.Active, 3), true, 1, 1, `^zone outage: survived`},
	} {
		g := &c.r.Groups[0]
		g.setMargins()
		c.r.summarize()
		summary := strings.Join(c.r.Summary, "\n")
		if c.r.Healthy != c.healthy || g.CanLose != c.canLose || g.CanLie != c.canLie || !regexp.MustCompile(c.summary).MatchString(summary) {
			t.Errorf("%s: healthy %t, can lose %d, of which %d may lie:\n%s", name, c.r.Healthy, g.CanLose, g.CanLie, summary)
		}
	}
}

func TestOnlyANodeThatShouldRunIsCalledDown(t *testing.T) {
	for name, c := range map[string]struct {
		change  func(*Report)
		summary string
	}{
		"cut off":   {func(r *Report) { r.set(Down, 1).Groups[0].Replicas[1].CutOff = true }, ""},
		"condemned": {func(r *Report) { r.set(Down, 1).Groups[0].Condemned = true }, ""},
		"convicted": {func(r *Report) { r.seatless(directory.Evicted, 4).Nodes[4].Convicted = true }, ""},
		"unconfirmed": {func(r *Report) { r.set(Down, 1, 2, 3).Groups[0].Unconfirmed = true },
			"nodes 1, 2 and 3 are not answering this host"},
	} {
		r := zoned(4, "aaaaa")
		c.change(r)
		if r.summarize(); strings.Join(r.Summary, "\n") != c.summary {
			t.Errorf("%s: %q, want %q", name, r.Summary, c.summary)
		}
	}
}

func TestAStoppedClusterSurvivesNoOutage(t *testing.T) {
	r := zoned(4, "abcde")
	r.Groups[0].State = GroupStalled
	if r.summarize(); len(r.Summary) > 0 || slices.ContainsFunc(r.Zones, func(d Domain) bool { return d.SurvivesOutage }) {
		t.Errorf("%q, %+v", r.Summary, r.Zones)
	}
}

func TestAdviceUsesBothTolerances(t *testing.T) {
	for _, c := range []struct {
		r    *Report
		want string
	}{
		{zoned(6, "").set(Down, 0, 3), "results are still correct; start"},
		{zoned(6, "").set(Down, 0).set(Lying, 3), "results are still correct; isolate node 3"},
		{zoned(6, "").set(Down, 0, 1).set(Lying, 3), "3 of 6 replicas are unavailable or lying"},
		{zoned(6, "").set(Lying, 0, 3), "results may be wrong"},
	} {
		g := c.r.Groups[0]
		g.Healthy = false
		if got := advise(g, surroundings{}); !strings.Contains(got, c.want) {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}

func TestMissingLinksWithOneCauseAreOneCut(t *testing.T) {
	between := func(these, those []int) (links []Link) {
		for _, a := range these {
			for _, b := range those {
				links = append(links, Link{min(a, b), max(a, b)})
			}
		}
		return links
	}
	for want, links := range map[string][]Link{
		`zone "c" (nodes 2 and 5) is cut off from other zones: 8 links are missing`:            between([]int{2, 5}, []int{0, 1, 3, 4}),
		`zones "a" and "c" are cut off from each other: 4 links are missing`:                   between([]int{2, 5}, []int{0, 3}),
		`node 5 in zone "c" is cut off from nodes 0, 1, 3 and 4`:                               between([]int{5}, []int{0, 1, 3, 4}),
		"the link between nodes 0 and 1 is missing\nthe link between nodes 3 and 5 is missing": {{0, 1}, {3, 5}},
	} {
		r := zoned(6, "abcabc")
		r.Groups[0].MissingLinks = slices.Clone(links)
		var got []string
		for _, c := range r.Cuts() {
			got = append(got, c.Text)
		}
		if strings.Join(got, "\n") != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestNodeWithoutReplicasCountsOnlyIfTheZonesNeedIt(t *testing.T) {
	for name, c := range map[string]struct {
		r       *Report
		healthy bool
	}{
		"one zone":                      {zoned(4, "aaaaa").seatless(directory.Evicted, 4), true},
		"a spare":                       {zoned(4, "abcad").seatless(directory.Active, 4), true},
		"its zone had a spare":          {zoned(6, "abcabcc").seatless(directory.Evicted, 6), true},
		"a fifth zone":                  {zoned(4, "abcde").seatless(directory.Evicted, 4), true},
		"no outage was survived before": {zoned(4, "aabbc").seatless(directory.Evicted, 4), true},
		"running nodes would suffice":   {zoned(4, "abcadd").seatless(directory.Evicted, 5), true},
		"an outage was survived":        {zoned(6, "abcabac").seatless(directory.Evicted, 6), false},
		"a compromise was survived":     {zoned(6, "abcdeaf").seatless(directory.Evicted, 6), false},
	} {
		if c.r.summarize(); c.r.Healthy != c.healthy || len(c.r.Down) != 1 || !strings.Contains(c.r.Summary[0], "is down") {
			t.Errorf("%s: healthy %t, with %v down: %q", name, c.r.Healthy, c.r.Down, c.r.Summary)
		}
	}
}

// The planner will use such a node again, so nobody has to act.
func TestEvictedNodeThatHasReturnedDoesNotCount(t *testing.T) {
	r := zoned(6, "abcabac").seatless(directory.Evicted, 6)
	r.Nodes[6].Down = false
	if r.summarize(); !r.Healthy {
		t.Errorf("the cluster is not healthy: %q", r.Summary)
	}
}
