package health

import (
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/quorum"
)

func groupWithout(n quorum.Size, links ...Link) Group {
	g := Group{N: int(n), F: n.F(), Quorum: n.Quorum(), Outages: n.Outages(), Healthy: true, State: GroupHealthy, MissingLinks: links}
	for id := range g.N {
		g.Replicas = append(g.Replicas, Replica{ID: id, Seat: id, Verdict: OK})
	}
	return g
}

func TestCanLoseCountsLinks(t *testing.T) {
	const none = -1
	for name, c := range map[string]struct {
		g                    Group
		slow, retiring, want int
	}{
		"no link":                 {groupWithout(4), none, none, 1},
		"one link":                {groupWithout(4, Link{1, 2}), none, none, 0},
		"a retired key":           {groupWithout(4), none, 2, 0},
		"the links of one liar":   {groupWithout(7, Link{0, 3}, Link{1, 3}, Link{3, 6}), none, none, 1},
		"two separate links":      {groupWithout(7, Link{0, 1}, Link{2, 3}), none, none, 0},
		"six":                     {groupWithout(6), none, none, 2},
		"six with a link":         {groupWithout(6, Link{0, 1}), none, none, 1},
		"nine with a slow node":   {groupWithout(9), 1, none, 2},
		"a triangle":              {groupWithout(10, Link{0, 1}, Link{0, 2}, Link{1, 2}), none, none, 1},
		"the link of a slow node": {groupWithout(7, Link{0, 1}), 1, none, 1},
		"a link and a slow node":  {groupWithout(7, Link{0, 1}), 2, none, 0},
	} {
		if c.slow != none {
			c.g.Replicas[c.slow].Verdict = Slow
		}
		c.g.discount(func(r Replica) bool { return r.ID == c.retiring })
		if c.g.CanLose != c.want || c.g.Healthy != (c.g.MissingLinks == nil) {
			t.Errorf("%s: the group is %s and can lose %d, want %d", name, c.g.State, c.g.CanLose, c.want)
		}
	}
}

func TestOnlyAnEndOfAMissingLinkMayBeReplaced(t *testing.T) {
	g := groupWithout(4, Link{1, 2})
	if err := g.checkQuorumWithout(2, 0); err != nil {
		t.Error(err)
	}
	if err := g.checkQuorumWithout(3, 0); err == nil || !strings.Contains(err.Error(), "nodes 1 and 2 is missing") {
		t.Errorf("replacing a third node: %v", err)
	}
}
