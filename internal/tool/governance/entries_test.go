package governance

import (
	"regexp"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/tool/scalesim"
)

func TestEveryCommandHasACompletionTest(t *testing.T) {
	for _, command := range directory.Commands() {
		if e := entryOf(command); e.remaining == nil && e.confirm == nil && !e.founds {
			t.Errorf("%T has none", command)
		}
	}
}

func model(t *testing.T, o scalesim.Options) *scalesim.Cluster {
	t.Helper()
	c, err := scalesim.New(o, nil)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestImpact(t *testing.T) {
	consortium, five := scalesim.Options{Nodes: 4, GroupSize: 4, Organisations: 4}, scalesim.Options{Nodes: 5, GroupSize: 4, Organisations: 4}
	newcomer := func(organisation, zone, address string) directory.Identity {
		n := model(t, scalesim.Options{Nodes: 9, GroupSize: 4}).Newcomers(1)[0]
		n.Organisation, n.Zone, n.Address = organisation, zone, address
		return n
	}
	replace := func(organisation, zone, address string) directory.Command {
		return &directory.ReplaceNode{ID: 2, With: newcomer(organisation, zone, address)}
	}
	ash := newcomer("ash", "", "a:1")
	for _, c := range []struct {
		name             string
		cluster          scalesim.Options
		command          directory.Command
		effect, warnings string // patterns
	}{
		{"replace within an organisation", consortium, replace("org-2", "", "new:1"), "1 faulty of 4 replicas, as it does now.*No organisation has more.*counts as a faulty", "^$"},
		{"replace gives a second seat", consortium, replace("org-0", "", "new:1"), `passes from organisation "org-2" to "org-0"`, `^The organisation "org-0" gets 2 of the 4 replicas of group 0, where 1 may be faulty`},
		{"in another spelling", consortium, replace("ORG-0 ", "", "new:1"), "", `"org-0" gets 2`},
		{"without a label", consortium, replace("", "", "new:1"), "", "names no organisation"},
		{"on another node's host", consortium, replace("org-2", "", "node-0.example:1"), "", `host "node-0.example" gets 2`},
		{"into a used zone", scalesim.Options{Nodes: 4, GroupSize: 4, Zones: 4}, replace("", "zone-1", "new:1"), `from zone "zone-2"`, `zone "zone-1" gets 2`},
		{"up to a quorum", scalesim.Options{Nodes: 4, GroupSize: 4, Organisations: 2}, replace("org-1", "", "new:1"), "", "gets 3 .* a quorum by itself"},
		{"a single company", scalesim.Options{Nodes: 4, GroupSize: 4, Organisations: 1}, replace("org-0", "", "new:1"), "still has 4", "^$"},
		{"drain the only node of an organisation", five, &directory.SetNodeState{Nodes: []int{1}, State: directory.Draining}, "", `"org-0" gets 2`},
		{"remove a second node", five, &directory.SetNodeState{Nodes: []int{4}, State: directory.Leaving}, "No organisation has more", "^$"},
		{"grow into one organisation", five, &directory.Resize{Size: 5}, `1 faulty of 5 replicas \(now 1 of 4\)`, `"org-0" gets 2 of the 5`},
		{"grow", scalesim.Options{Nodes: 7, GroupSize: 4}, &directory.Resize{Size: 7}, `2 faulty of 7 replicas \(now 1 of 4\)`, "^$"},
		{"grow to six in three zones", scalesim.Options{Nodes: 6, GroupSize: 4, Zones: 3}, &directory.Resize{Size: 6},
			`1 faulty of 6 replicas, or 2 stopped \(now 1 of 4\).*survives the outage of any one zone, but not an intruder`, "^$"},
		{"shrink from six", scalesim.Options{Nodes: 6, GroupSize: 6}, &directory.Resize{Size: 5}, "", "down from 1 of 6, or 2 stopped"},
		{"a third of six in one zone", scalesim.Options{Nodes: 6, GroupSize: 6, Zones: 3}, replace("", "zone-0", "new:1"), "", `zone "zone-0" gets 3 of the 6 .* where 2 may be faulty: it is a single`},
		{"a second of six in one zone", scalesim.Options{Nodes: 6, GroupSize: 6, Zones: 6}, replace("", "zone-0", "new:1"), "", "^Every group survives the outage of any one zone, but not"},
		{"a second of six in one organisation", scalesim.Options{Nodes: 6, GroupSize: 6, Organisations: 6}, replace("org-0", "", "new:1"), "", `"org-0" gets 2 of the 6 .* where 1 may`},
		{"shrink", consortium, &directory.Resize{Size: 3}, "", "^A group tolerates 0 faulty of 3 replicas, or 1 stopped, down from 1 of 4.$"},
		{"add", consortium, &directory.AddNodes{Nodes: []directory.Identity{newcomer("org-0", "", "new:1")}, Eligible: true}, "No organisation has more", "^$"},
		{"add without a label", consortium, &directory.AddNodes{Nodes: []directory.Identity{newcomer("", "", "new:1")}}, "", "names no organisation"},
		{"evict later", consortium, &directory.Configure{Name: "evict-after", Value: "24h"}, `24h0m0s .*\(now 30m0s\)`, "^$"},
		{"logins expire", consortium, &directory.Configure{Name: "login-ttl", Value: "1h"}, "^$", "^All logins end now"},
		{"legacy logins are refused anyway", consortium, &directory.Configure{Name: "legacy-logins", Value: "off"}, "^$", "^$"},
		{"another setting", consortium, &directory.Configure{Name: "view-timeout", Value: "1s"}, "^$", "^$"},
		{"rebuild", consortium, &directory.Rebuild{Threshold: 1, Nodes: []directory.Identity{ash, ash, {}, {}},
			Groups: []directory.FoundingGroup{{Nodes: []int{0, 1, 2, 3, 99}}, {}}}, "", `"ash" gets 2 of the 4`},
	} {
		i, err := impactOf(t.Context(), model(t, c.cluster).Snapshot, c.command)
		effects, warnings := strings.Join(i.Effects, " "), strings.Join(i.Warnings, " ")
		if err != nil || !regexp.MustCompile(c.effect).MatchString(effects) || !regexp.MustCompile(c.warnings).MatchString(warnings) {
			t.Errorf("%s: %v\neffects: %s\nwarnings: %s", c.name, err, effects, warnings)
		}
	}
}

func TestImpactOfAMove(t *testing.T) {
	s, name := model(t, scalesim.Options{Nodes: 8, GroupSize: 4}).Snapshot, []byte("shop")
	if i, err := impactOf(t.Context(), s, &directory.MoveKeyspace{Keyspace: name, Target: (s.Owner(name).ID + 1) % 8}); err != nil || len(i.Effects) == 0 {
		t.Errorf("%+v, %v", i, err)
	}
}

func TestRefusedCommandHasNoImpact(t *testing.T) {
	s := model(t, scalesim.Options{Nodes: 4, GroupSize: 4}).Snapshot
	if _, err := impactOf(t.Context(), s, &directory.ChangeOperators{Remove: []directory.Operator{{Key: auth.PublicKey{1}}}}); err == nil {
		t.Error("a command that the directory refuses has an impact")
	}
}
