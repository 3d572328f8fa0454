package mix

import (
	"testing"

	"github.com/tagma-db/tagma/internal/lab/testbed"
	"github.com/tagma-db/tagma/internal/tool/health"
)

func TestOnlyAFaultyNodeMayBeConvicted(t *testing.T) {
	s := &site{}
	for id := range 2 {
		s.nodes = append(s.nodes, &node{site: s, Node: &testbed.Node{ID: id}})
	}
	s.suspect = s.nodes[1]
	for _, c := range []struct {
		accused         int
		cluster         string
		tainted, passes bool
	}{{1, "this", true, true}, {1, "this", false, false}, {0, "this", true, false}, {0, "former", true, true}} {
		s.tainted.Store(c.tainted)
		err := s.judgeConvictions("this", []health.ExhibitText{{Accused: c.accused, Conviction: &health.Conviction{Cluster: c.cluster}}})
		if (err == nil) != c.passes {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
