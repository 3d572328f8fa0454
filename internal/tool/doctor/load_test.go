package doctor

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/tool/health"
)

func TestLargestSourcesIncludeSumsOfSmallOnes(t *testing.T) {
	s := &directory.Snapshot{Policy: &directory.Policy{Clients: []directory.Client{{Name: "billing", Key: auth.PublicKey{1}}, {Name: "crawler", Key: auth.PublicKey{2}}}}}
	one := health.Rate{Load: 1, Calls: 1}
	pairs := []health.Pair{{Keyspace: "shop/tables/orders/", Client: auth.PublicKey{1}, Rate: health.Rate{Load: 80, Calls: 2}}}
	for i := range byte(100) {
		pairs = append(pairs, health.Pair{Keyspace: "config", Client: auth.PublicKey{3, i}, Rate: one})
		if i < 50 {
			pairs = append(pairs, health.Pair{Keyspace: fmt.Sprint("tenant", i), Client: auth.PublicKey{2}, Rate: one})
		}
	}
	const want = `[several clients on keyspace "config" (load 100/s, calls 100/s) client billing on table orders of keyspace shop (load 80/s, calls 2/s) ` +
		`client crawler on several keyspaces or tables (load 50/s, calls 50/s)]`
	if got := fmt.Sprint(largestSources(s, pairs, 230*namedShare)); got != want {
		t.Errorf("got %s", got)
	}
}

func TestFindingsAboutLoadNameItsSource(t *testing.T) {
	rate := health.Rate{Load: 300, Calls: 300}
	source := LoadSource{"client billing", "table orders of keyspace shop", rate}
	spread := LoadSource{"client crawler", "table pages of keyspace web", health.Rate{Load: 80, Calls: 16}}
	claim := health.Claim{Node: 5, Group: 1, Pair: health.Pair{Keyspace: "idle\x1b[2J\n", Rate: rate}}
	e := &examination{Facts: Facts{
		Load: &Load{
			Groups:  []GroupLoad{{0, []int{0, 1, 2, 3}, rate, []LoadSource{source}}, {1, []int{4, 5, 6, 7}, health.Rate{Load: 1}, []LoadSource{{Client: "client quiet"}}}},
			Largest: []LoadSource{source, spread},
			Claims:  []LoadClaim{{5, health.DescribeClaim(&directory.Snapshot{Policy: &directory.Policy{}}, claim)}},
		},
		Traffic: map[int]health.Traffic{2: {CPUDelayMillis: 9}, 6: {CPUDelayMillis: 9}},
		Status:  health.Report{Clients: map[int]control.Admission{1: {Reached: []string{control.LimitWaitingReads.String()}}}},
	}}
	e.load()
	e.cpu()
	e.clients()
	endings := []string{source.String(), spread.String(), `on keyspace "idle\x1b[2J\n", which group 1 does not confirm`, source.String(), "for that reason", source.String()}
	if len(e.findings) != len(endings) {
		t.Fatalf("got %+v", e.findings)
	}
	for i, f := range e.findings {
		if f.Severity != Note || !strings.HasSuffix(f.Text, endings[i]) {
			t.Errorf("got %+v, want a note that ends with %s", f, endings[i])
		}
	}
}

func TestBusyGroupIsNamedAfterAnIdleOne(t *testing.T) {
	s := &directory.Snapshot{Policy: &directory.Policy{}}
	for id := range uint64(2) {
		g := &directory.Group{ID: id}
		g.Seats.Members, g.Seats.Nodes = directorytest.NewGroup(wire.Digest{}, 0).Epoch.Members, []int{0, 1, 2, 3}
		s.Groups = append(s.Groups, g)
	}
	busy := control.Sources{Loads: []control.SourceLoad{{Source: control.Source{Kind: control.SourceGroup, Group: 1}, Load: 300 * directory.OpsPerSecond}}}
	e := &examination{Facts: Facts{Load: loadOf(s, health.ConfirmSources(s, map[int]control.Sources{0: busy, 1: busy}))}}
	if e.load(); len(e.findings) != 1 || !strings.HasPrefix(e.findings[0].Text, "group 1 has a load of 300/s") {
		t.Errorf("got %+v", e.findings)
	}
}

func TestClaimOfAKnownLiarIsNotRepeated(t *testing.T) {
	e := &examination{Facts: Facts{
		Load:   &Load{Groups: []GroupLoad{{}}, Claims: []LoadClaim{{1, "of node 1"}, {2, "of node 2"}}},
		Status: health.Report{Groups: []health.Group{{Replicas: []health.Replica{{ID: 1, Verdict: health.Lying}}}}},
	}}
	if e.load(); len(e.findings) != 1 || e.findings[0].Text != "of node 2" {
		t.Errorf("got %+v", e.findings)
	}
}
