package health

import (
	"errors"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/tool/scalesim"
)

func TestZoneAdviceNamesWhatIsMissing(t *testing.T) {
	edited := func(r *Report, id int, edit func(*Node)) *Report {
		edit(&r.Nodes[id])
		return r
	}
	const addInB = "add and start 1 node in zone \"b\": `tagma node add --address HOST:PORT --zone b`"
	for name, c := range map[string]struct {
		r         *Report
		rebalance bool
		want      string
	}{
		"survived":         {zoned(6, "abcabc"), true, ""},
		"one zone":         {zoned(4, "aaaa"), true, ""},
		"a short zone":     {zoned(6, "abcacc"), true, addInB},
		"two short zones":  {zoned(9, "aaaaaabbc"), true, "2 nodes in zone \"c\" and 1 node in zone \"b\": `tagma node add --address HOST:PORT --zone c`"},
		"an odd name":      {edited(zoned(6, "abcacc"), 1, func(n *Node) { n.Zone = "New York" }), true, "--zone 'New York'`"},
		"a drained node":   {zoned(6, "abcaccb").seatless(directory.Draining, 6), true, addInB},
		"not for group 0":  {edited(zoned(6, "abcaccb"), 6, func(n *Node) { n.Eligible = false }), true, addInB},
		"a convicted node": {edited(zoned(6, "abcaccb"), 6, func(n *Node) { n.Convicted = true }), true, "`tagma node replace 6 --address HOST:PORT`"},
		"an evicted node":  {zoned(6, "abcaccb").seatless(directory.Evicted, 6), true, "start or replace the nodes that are down"},
		"two zones":        {zoned(6, "ababab"), true, "groups of 6 need 3: `tagma node add --address HOST:PORT --zone NEW-ZONE`"},
		"groups of four":   {zoned(4, "abca"), true, "1 node in zone \"b\" and 1 node in zone \"c\", and then enlarge the groups: `tagma group resize 6"},
		"groups of two":    {zoned(2, "ab"), true, "`tagma group resize 4"},
		"no rebalancing":   {zoned(6, "abcaccb"), false, "`tagma config set rebalance on`"},
		"not yet spread":   {zoned(6, "abcaccb"), true, "`tagma group ls`"},
		"a node lies":      {zoned(6, "abcabc").set(Lying, 0), true, ""},
		"lying and down":   {zoned(9, "abcabcabc").set(Lying, 0).set(Down, 1), true, "the placement needs no change"},
		"a node is down":   {zoned(6, "abcabc").set(Down, 0), true, "the placement needs no change"},
	} {
		c.r.summarize()
		if got := c.r.adviseOnZones(c.rebalance); !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

// Nodes 0 to 5 are in zones a, b and c in turn, node 6 is a spare, and node 1 lies.
func TestALiarIsReplacedIfItsZoneNeedsIt(t *testing.T) {
	for spare, want := range map[string]struct{ advice, warning string }{
		"b": {"run `tagma node remove 1`", ""},
		"c": {"`tagma node replace 1 --address HOST:PORT`", "`tagma node add --address HOST:PORT --zone b`"},
	} {
		c := model(t, scalesim.Options{Nodes: 7, GroupSize: 6, ZoneOf: strings.Split("abcabc"+spare, "")})
		if _, err := c.Settle(t.Context()); err != nil {
			t.Fatal(err)
		}
		before := directorytest.Convicted(c.Snapshot, 1, message.ChargeEquivocation, 0)
		if got := liarsOf(before, removalsNow(before), nil)[0].Advice; !strings.Contains(got, want.advice) {
			t.Errorf("with a spare in zone %s: %q, want %q", spare, got, want.advice)
		}
		limited := *before
		limited.Removals.Nodes = before.RemovalLimit()
		if got := liarsOf(&limited, removalsNow(&limited), nil)[0].Advice; !strings.Contains(got, "look for a common cause") {
			t.Errorf("with a spare in zone %s, at the limit of removals: %q", spare, got)
		}
		after, err := before.Preview(&directory.SetNodeState{Nodes: []int{1}, State: directory.Leaving}, c.Now)
		if err != nil {
			t.Fatal(err)
		}
		var i Impact
		i.Forecast(t.Context(), before, after)
		if got := strings.Join(i.Warnings, "\n"); !strings.Contains(got, want.warning) || (got == "") != (want.warning == "") {
			t.Errorf("with a spare in zone %s, the removal warns %q, want %q", spare, got, want.warning)
		}
	}
}

func TestReplacementOfALiarWithoutSeatsForecastsTheirReturn(t *testing.T) {
	c := model(t, scalesim.Options{Nodes: 7, GroupSize: 6, ZoneOf: strings.Split("abcabcc", "")})
	err := c.Run(&directory.SetNodeState{Nodes: []int{1}, State: directory.Draining})
	if err == nil {
		_, err = c.Settle(t.Context())
	}
	if err = errors.Join(err, c.Run(&directory.SetNodeState{Nodes: []int{1}, State: directory.Active})); err != nil || len(c.Node(1).Groups) > 0 {
		t.Fatalf("the liar is in groups %v: %v", c.Node(1).Groups, err)
	}
	c.Edit(func(d *directory.Directory) { d.SetHealth(1, directory.Down) })
	before := directorytest.Convicted(c.Snapshot, 1, message.ChargeEquivocation, 0)
	x := &directory.ReplaceNode{ID: 1, With: c.Node(1).Identity}
	x.With.Key, x.With.Address = directorytest.Signer(999).Public(), "new:7400"
	after, err := before.Preview(x, c.Now)
	if err != nil {
		t.Fatal(err)
	}
	var i Impact
	i.ReplaceNode(t.Context(), before, after, x)
	if got := strings.Join(i.Effects, "\n"); len(i.Warnings) > 0 || strings.Contains(got, "still has") || !strings.Contains(got, "survives the outage of any one zone") {
		t.Errorf("%s\nwarnings: %q", got, i.Warnings)
	}
}

// Once the planner has finished, no node is left to name zone d.
func TestForecastOfARemovalNamesTheZoneThatItEmpties(t *testing.T) {
	c := model(t, scalesim.Options{Nodes: 5, GroupSize: 4, ZoneOf: strings.Split("abcda", "")})
	after, err := c.Preview(&directory.SetNodeState{Nodes: []int{3}, State: directory.Leaving}, c.Now)
	if err != nil {
		t.Fatal(err)
	}
	var i Impact
	i.Forecast(t.Context(), c.Snapshot, after)
	if got := strings.Join(i.Warnings, "\n"); !strings.Contains(got, "--zone d`") {
		t.Errorf("the warnings are %q", got)
	}
}
