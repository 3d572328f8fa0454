package doctor

import (
	"math"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/tool/health"
)

func TestSaturatedLinksAreNamed(t *testing.T) {
	full := health.FlowUse{BytesPerSecond: 1.25e6, Busy: 0.98, WaitMillis: 420}
	var flood []health.LinkUse
	for peer := range control.MaxPeers {
		flood = append(flood, health.LinkUse{Peer: peer, In: health.FlowUse{BytesPerSecond: math.MaxUint64, Busy: 1, WaitMillis: math.MaxUint64}})
	}
	for name, c := range map[string]struct {
		links  []health.LinkUse
		moving bool
		want   string
	}{
		"one large frame":   {[]health.LinkUse{{Peer: 1, Out: health.FlowUse{Busy: 0.2, WaitMillis: 900}}}, false, ""},
		"busy and no delay": {[]health.LinkUse{{Peer: 1, In: health.FlowUse{Busy: 1, WaitMillis: 3}}}, false, ""},
		"a move": {[]health.LinkUse{{Peer: control.OtherNodes, Out: full}, {Peer: 1, Out: full}, {Peer: 3}}, true,
			`links: node 2 reports a saturated link to nodes of other groups, node 1: it delivers 2.4 MiB/s \(20.0 Mbit/s\), and frames wait up to 420 ms => tagma config set copy-rate .*\n`},
		"writers": {[]health.LinkUse{{Peer: control.Clients, In: full}}, true,
			`links: node 2 reports a saturated link from clients: .* \(10.0 Mbit/s\), and frames take up to 420 ms to arrive => ss .* node 2 .*\n`},
		"a full queue": {[]health.LinkUse{{Peer: 0, Dropped: 5}}, false, `links: node 2 reports .* to node 0: .* dropped 5 frames => ss .*\n`},
		"a liar":       {flood, false, `links: node 2 reports .{0,400}\n`},
	} {
		f := healthyFacts()
		if f.Traffic = map[int]health.Traffic{0: {CPUDelayMillis: 900}, 2: {Links: c.links}}; c.moving {
			f.Status.Moves = []health.Move{{}}
		}
		if got := problems(Diagnose(f, DefaultLimits(), "")); !regexp.MustCompile("^" + c.want + "$").MatchString(got) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestWaitsForTheCPUGetANote(t *testing.T) {
	f := healthyFacts()
	f.Traffic = map[int]health.Traffic{0: {}, 1: {CPUDelayMillis: 900}}
	checks := Diagnose(f, DefaultLimits(), "").Checks
	c := checks[slices.IndexFunc(checks, func(c Check) bool { return c.Name == "cpu" })]
	if c.Result != Note || len(c.Findings) != 1 || !strings.HasPrefix(c.Findings[0].Text, "node 1 reports") {
		t.Errorf("got %+v", c)
	}
}

func TestSilentNodesAreNotAskedForTheirTraffic(t *testing.T) {
	f := healthyFacts()
	delete(f.Vitals, 3)
	s := &directory.Snapshot{Policy: &directory.Policy{}, Nodes: []*directory.Node{{ID: 0}, {ID: 1}, {ID: 2}, {ID: 3}}}
	if got := answeringNodes(s, f.Vitals); len(got) != 3 || got[2].ID != 2 {
		t.Errorf("got %v, want nodes 0 to 2", got)
	}
}
