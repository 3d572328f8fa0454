package founding

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/files"
)

func TestZoneAdvice(t *testing.T) {
	for _, c := range []struct {
		zones string // of each node, one letter each; - is none
		size  int
		want  string
	}{
		{"abcabc", 0, ""},
		{"abcabcabc", 6, ""},
		{"abcabca", 6, ""},
		{"abcabcab", 6, ""},
		{"abcabcabca", 6, ""},
		{"abcabcabcab", 6, ""},
		{"abcabcabcabc", 6, ""},
		{"abcd", 0, ""},
		{"aaaa", 0, ""},
		{"-a--", 0, ""},
		{"abc", 0, ""}, // it tolerates no fault, which has its own warning
		{"abab", 0, "add a third"},
		{"abca", 0, `zone "a" stops group 0, which has 2 of its 4 replicas there and can lose 1. Three zones need at least two nodes each`},
		{"abcabc", 4, "--group-size 6, or run `tagma group resize 6`"},
		{"abcabca", 0, "has 3 of its 7 replicas there and can lose 2. Three zones need groups of six"},
		{"abcda", 0, "four or six"},
		{"aaabcd", 0, "the same number of nodes"},
		{"aaaabbbbcccc", 6, `NOTE: group 0 starts on the first 6 nodes, of which 4 are in zone "a". The cluster spreads it`},
		{"aaabbcc", 6, "NOTE: group 0 starts"},
		{"aabbccdd", 4, "NOTE: group 0 starts"},
		{"aaaaabc", 6, "Three zones need at least two nodes each"},
		{"aabbcc", 0, ""},
		{"abcabcabcabc", 0, "NOTE: each write goes to 12 replicas. With --group-size 6"},
	} {
		var members []string
		for id, zone := range c.zones {
			members = append(members, fmt.Sprintf("host-%d@%s", id, strings.Trim(string(zone), "-")))
		}
		g, err := Plan("shop", false, members)
		if err != nil {
			t.Fatal(err)
		}
		if err := (&Options{Operators: 1, GroupSize: c.size}).Apply(g); err != nil {
			t.Fatal(err)
		}
		if got := ZoneAdvice(g); !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("zones %s with --group-size %d: got %q, want %q", c.zones, c.size, got, c.want)
		}
	}
}

func TestZoneAdviceWarnsIfGroupZeroStaysExposed(t *testing.T) {
	for want, change := range map[string]func(*client.Genesis){
		"after `tagma config set rebalance on`": func(g *client.Genesis) { g.Settings["rebalance"] = "off" },
		"`tagma status` says when":              func(g *client.Genesis) { g.Recovered = &files.Recovered{} },
	} {
		g, err := Plan("shop", false, strings.Fields("h0@a h1@a h2@a h3@b h4@b h5@c h6@c"))
		if err != nil {
			t.Fatal(err)
		}
		if err := (&Options{Operators: 1, GroupSize: 6}).Apply(g); err != nil {
			t.Fatal(err)
		}
		change(g)
		if got := ZoneAdvice(g); !strings.HasPrefix(got, "WARNING") || !strings.Contains(got, want) {
			t.Errorf("got %q, want a warning with %q", got, want)
		}
	}
}

func TestZoneAdviceCoversEveryGroup(t *testing.T) {
	g := &client.Genesis{Groups: []files.GenesisGroup{{Nodes: []int{0, 1, 2, 3}}, {ID: 1, Nodes: []int{4, 1, 2, 0}}}}
	for id, zone := range "abcda" {
		g.Nodes = append(g.Nodes, client.GenesisNode{ID: id, Zone: string(zone)})
	}
	if got := ZoneAdvice(g); !strings.Contains(got, `zone "a" stops group 1`) {
		t.Errorf("got %q", got)
	}
}
