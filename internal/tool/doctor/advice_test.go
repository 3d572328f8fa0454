package doctor

import (
	"fmt"
	"regexp"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/tool/health"
)

// destructive matches the commands that stop a node or cannot be undone.
var destructive = regexp.MustCompile(`tagma (node (replace|remove|drain)|recover|restore|upgrade --yes)`)

// zonedFacts has a healthy node for each letter of zones, of which the first n form each of three groups.
func zonedFacts(n quorum.Size, zones string) Facts {
	f := healthyFacts()
	node, replica, vitals := f.Status.Nodes[0], f.Status.Groups[0].Replicas[0], *f.Vitals[0]
	f.Status.Nodes, f.Status.Groups, f.Rebalance = nil, nil, true
	node.State, node.Eligible = directory.Active.String(), true
	for id, zone := range zones {
		own := vitals
		node.ID, node.Zone, node.Address, node.Organisation, f.Vitals[id] = id, string(zone), fmt.Sprintf("host%d:7400", id), "", &own
		if id >= int(n) {
			node.Groups = nil
		}
		f.Status.Nodes = append(f.Status.Nodes, node)
	}
	for id := range uint64(3) {
		g := health.Group{Group: id, N: int(n), F: n.F(), Quorum: n.Quorum(), Protocol: replica.Supported}
		for replica.ID = 0; replica.ID < int(n); replica.ID++ {
			g.Replicas = append(g.Replicas, replica)
		}
		f.Status.Groups = append(f.Status.Groups, g)
	}
	return f
}

func (f *Facts) change(state string, edit func(*health.Replica), ids ...int) {
	for i := range f.Status.Groups {
		f.Status.Groups[i].State = state
		for _, id := range ids {
			edit(&f.Status.Groups[i].Replicas[id])
		}
	}
}

func (f *Facts) stop(state string, ids ...int) {
	f.change(state, func(r *health.Replica) { r.Verdict, r.Absent = health.Down, true }, ids...)
	for _, id := range ids {
		delete(f.Vitals, id)
	}
}

func deafZone(f *Facts) {
	f.change(health.GroupDegraded, func(r *health.Replica) { r.Verdict = health.Slow }, 2, 5)
	f.Traffic = map[int]health.Traffic{}
	for _, id := range []int{0, 1, 3, 4} {
		f.Status.Groups[0].MissingLinks = append(f.Status.Groups[0].MissingLinks, health.Link{min(id, 2), max(id, 2)}, health.Link{id, 5})
		f.Traffic[id] = health.Traffic{Links: []health.LinkUse{{Peer: 2, Dropped: 9}, {Peer: 5, Dropped: 9}}}
	}
}

func evictedZone(f *Facts) {
	for id := 4; id < 6; id++ {
		f.Status.Nodes[id].State, f.Status.Nodes[id].Down = directory.Evicted.String(), true
		delete(f.Vitals, id)
	}
}

// None of these faults has destroyed anything, so no fix may.
func TestOneCauseIsOneFindingWithAHarmlessFix(t *testing.T) {
	all := []int{0, 1, 2, 3}
	for name, c := range map[string]struct {
		facts Facts
		plant func(*Facts)
		want  string
	}{
		"six in three zones":  {zonedFacts(6, "abcabc"), func(*Facts) {}, ""},
		"four in three zones": {zonedFacts(4, "abca"), func(*Facts) {}, `placement: zone "a" is a single .* => tagma group resize 6 .*\n`},
		"four in two zones":   {zonedFacts(4, "abab"), func(*Facts) {}, `placement: zone "a" or "b" is a single .* => tagma node add .*\n`},
		"a short zone":        {zonedFacts(6, "abcacc"), func(*Facts) {}, `placement: zone "c" is a single .* => tagma node add --address HOST:PORT --zone b .*\n`},
		"two of six in an organisation": {zonedFacts(6, "abcabc"), func(f *Facts) { f.Status.Nodes[0].Organisation, f.Status.Nodes[1].Organisation = "x", "x" },
			`placement: organisation "x" .* => tagma node add .*\n`},
		"a zone is down":      {zonedFacts(6, "abcabc"), func(f *Facts) { f.stop(health.GroupDegraded, 2, 5) }, `reachability: zone "c" does not answer \(nodes 2 and 5\).*\n`},
		"a zone is evicted":   {zonedFacts(4, "abcadd"), evictedZone, `reachability: zone "d" does not answer \(nodes 4 and 5\).*\n`},
		"a zone hears nobody": {zonedFacts(6, "abcabc"), deafZone, `reachability: zone "c" \(nodes 2 and 5\) is cut off from other zones.*\n`},
		"nobody answers": {zonedFacts(4, "abcd"), func(f *Facts) {
			f.stop(health.GroupNoQuorum, all...)
			for i := range f.Status.Groups {
				f.Status.Groups[i].Unconfirmed = true
			}
		}, `reachability: none of the 4 nodes .*\nreplicas: group 0 has no quorum as seen from this host.* 2 more of the groups => tagma doctor .*troubleshoot.md.*\n`},
		"the key is refused": {zonedFacts(4, "abcd"), func(f *Facts) {
			f.stop(health.GroupUnknown, all...)
			f.change(health.GroupUnknown, func(r *health.Replica) { r.Cause = health.KeyRefused }, all...)
		}, `reachability: this command's key is refused by nodes 0, 1, 2 and 3 .*\n`},
		"old keys that cannot rotate": {zonedFacts(4, "abcd"), func(f *Facts) { f.Time = f.Time.Add(100 * 24 * time.Hour) },
			`key age: the key of nodes 0, 1, 2 and 3 is up to 100 days old => tagma node add .*\n`},
		"a slow disk": {zonedFacts(4, "abcd"), func(f *Facts) { f.Vitals[1].SyncMicros = 1e6 }, `sync time: node 1 .* => iostat .*\n`},
		"an upgrade is half done": {zonedFacts(4, "abcd"), func(f *Facts) {
			f.change("", func(r *health.Replica) { r.Supported-- }, 0, 1)
			f.Vitals[0].Build, f.Vitals[1].Build = "v1", "v1"
		}, `versions: .* nodes 0 and 1; .*\n`},
		"an upgrade is due": {zonedFacts(4, "abcd"), func(f *Facts) {
			for i := range f.Status.Groups {
				f.Status.Groups[i].Protocol--
			}
		}, `versions: .* => tagma upgrade  # .*\n`},
	} {
		c.plant(&c.facts)
		report := Diagnose(c.facts, DefaultLimits(), "")
		if got := problems(report); !regexp.MustCompile("^" + c.want + "$").MatchString(got) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
		for _, check := range report.Checks {
			for _, f := range check.Findings {
				if destructive.MatchString(f.Fix + f.Text) {
					t.Errorf("%s: %+v", name, f)
				}
			}
		}
	}
}

func TestUnreadableKeyspacesAreOneNote(t *testing.T) {
	f := healthyFacts()
	f.AllKeyspaces, f.Histories = true, []History{{Error: "a login is needed"}, {}, {Error: "a login is needed"}}
	if c := result(f, "history"); len(c.Findings) != 1 || !regexp.MustCompile(`login is needed \(2 such`).MatchString(c.Findings[0].Text) {
		t.Errorf("got %+v", c)
	}
}

func TestCompromiseOfAZoneIsOnlyANote(t *testing.T) {
	c := result(zonedFacts(6, "abcabc"), "placement")
	if want := `survives the outage of any one zone, but not an intruder who owns all of zone "a", "b" or "c"`; c.Result != Note || !regexp.MustCompile(want).MatchString(c.Findings[0].Text) {
		t.Errorf("got %+v", c)
	}
}
