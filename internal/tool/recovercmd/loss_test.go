package recovercmd

import (
	"fmt"
	"math/bits"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/tool/founding"
	"github.com/tagma-db/tagma/node"
)

// missesAQuorum reports, by trying all, whether some quorum can have acknowledged a write without any survivor.
func missesAQuorum(n int, survivors uint) bool {
	for voters := range uint(1) << n {
		if bits.OnesCount(voters) == quorum.Size(n).Quorum() && voters&survivors == 0 {
			return true
		}
	}
	return false
}

func TestLossIsToldForEverySetOfSurvivors(t *testing.T) {
	genesis, err := founding.Plan("lost", false, nil)
	if err != nil {
		t.Fatal(err)
	}
	for n, needed := range map[int]int{4: 2, 5: 2, 6: 3, 7: 3, 8: 3, 9: 4, 10: 4} {
		g := &directory.Group{Seats: directory.Seats{Members: &placement.Configuration{Nodes: make([]placement.Node, n)}}}
		for id := range n {
			g.Seats.Nodes = append(g.Seats.Nodes, id)
		}
		if loss := lossOf(g, nil, nil); loss != lossAll {
			t.Errorf("without any of %d members, the plan loses %s", n, loss)
		}
		for set := uint(1); set < 1<<n; set++ {
			s, lossy := &node.Salvaged{Genesis: genesis, Members: g.Seats.Members, Newest: &node.Survivor{}}, missesAQuorum(n, set)
			var ids []int
			for id := range n {
				if set&(1<<id) != 0 {
					ids, s.Survivors = append(ids, id), append(s.Survivors, &node.Survivor{Node: id})
				}
			}
			if loss := lossOf(g, ids, nil); loss != map[bool]string{false: lossNone, true: lossRecent}[lossy] {
				t.Fatalf("with nodes %v of %d, the plan loses %s", ids, n, loss)
			}
			var told strings.Builder
			p := &Program{JSON: func() bool { return false }, Notice: func(format string, args ...any) { fmt.Fprintf(&told, format, args...) },
				Tell: func(_ any, format string, args ...any) error { fmt.Fprintf(&told, format, args...); return nil }}
			if err := p.tellLoss(s, false); err != nil {
				t.Fatal(err)
			}
			if text := told.String(); s.Complete() == lossy || strings.Contains(text, "every acknowledged write is in it") == lossy ||
				strings.Contains(text, fmt.Sprintf("only %d of the %d members, so the last acknowledged writes may be LOST; with %d intact logs none would be", len(ids), n, needed)) != lossy {
				t.Fatalf("with nodes %v of %d, the command says: %s", ids, n, text)
			}
		}
	}
}

func TestPlanNeitherSeatsNorTrustsAConvictedNode(t *testing.T) {
	for _, c := range []struct {
		charge message.Charge
		group  uint64
		loss   string
	}{{message.ChargeEquivocation, 0, lossRecent}, {message.ChargeDiverged, 1, lossRecent}, {message.ChargeDiverged, 0, lossNone}} {
		s := directorytest.Convicted(cluster(7), 3, c.charge, c.group)
		p, err := planFor(s, []int{5, 6}, destroyed(5, 6))
		if err != nil {
			t.Fatal(err)
		}
		g := p.groups[0]
		if g.Loss != c.loss || slices.Contains(g.Members, 3) || !slices.Equal(g.Survivors, []int{3, 4}) || strings.Contains(p.text(), "convicted") != (c.loss != lossNone) {
			t.Errorf("%+v: the plan is %s", c, p.text())
		}
		if _, err := s.Preview(p.command(everyGroup), 1); err != nil {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestPlanReplacesAMemberThatIsConvictedMeanwhile(t *testing.T) {
	s, down := cluster(6), []int{4, 5}
	p, err := planFor(s, down, destroyed(down...))
	if err == nil {
		s, err = s.Preview(p.command(everyGroup), 1)
	}
	if err != nil {
		t.Fatal(err)
	}
	p, err = planFor(directorytest.Convicted(s, 0, message.ChargeEquivocation, 0), down, directory.Concessions{})
	if err != nil || p.groups[0].UnderWay || slices.Contains(p.groups[0].Members, 0) {
		t.Errorf("the plan is %+v: %v", p, err)
	}
}

// Nodes 0 and 1 share a zone.
func TestPlanPutsTheZonesBeforeTheSurvivors(t *testing.T) {
	s := cluster(8)
	s.Node(5).Zone = s.Node(4).Zone
	p, err := planFor(s, []int{6, 7}, destroyed(6, 7))
	if err != nil || !slices.Equal(p.groups[0].Members, []int{4, 0, 2, 3}) {
		t.Errorf("the plan is %+v: %v", p, err)
	}
}
