package recovercmd

import (
	"fmt"
	"math/bits"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/tool/founding"
	"github.com/tagma-db/tagma/node"
	"github.com/tagma-db/tagma/placement"
	"github.com/tagma-db/tagma/quorum"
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
		if loss := lossOf(g, nil); loss != lossAll {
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
			if loss := lossOf(g, ids); loss != map[bool]string{false: lossNone, true: lossRecent}[lossy] {
				t.Fatalf("with nodes %v of %d, the plan loses %s", ids, n, loss)
			}
			var told strings.Builder
			p := &Program{JSON: func() bool { return false }, Notice: func(format string, args ...any) { fmt.Fprintf(&told, format, args...) },
				Tell: func(_ any, format string, args ...any) error { fmt.Fprintf(&told, format, args...); return nil }}
			if err := p.tellLoss(s, false); err != nil {
				t.Fatal(err)
			}
			if text := told.String(); s.Complete() == lossy || strings.Contains(text, "every acknowledged write is in it") == lossy ||
				strings.Contains(text, fmt.Sprintf("LOST; with %d directories none would be", needed)) != lossy {
				t.Fatalf("with nodes %v of %d, the command says: %s", ids, n, text)
			}
		}
	}
}
