package recovercmd

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/tool/founding"
	"github.com/tagma-db/tagma/node"
)

// Nobody is told that no write is lost if one of two survivors was replaced, both missed the
// last change of members, or another group lacks logs.
func TestLossIsTold(t *testing.T) {
	g, err := founding.Plan("lost", false, []string{"a", "b", "c", "d"})
	if err != nil {
		t.Fatal(err)
	}
	m := &placement.Configuration{Nodes: make([]placement.Node, 4)}
	for name, c := range map[string]struct {
		replaced, over bool
		lossy          []uint64
	}{"": {}, "a replaced node": {replaced: true}, "members that came later": {over: true}, "another group": {lossy: []uint64{1}}} {
		left := []*node.Survivor{{Dir: "0"}, {Dir: "2", Node: 2, Replaced: c.replaced}}
		s := &node.Salvaged{Genesis: g, Members: m, Survivors: left, Newest: left[0], Over: c.over, Lossy: c.lossy}
		var out, errors strings.Builder
		p := &Program{JSON: func() bool { return false }, Notice: func(format string, args ...any) { fmt.Fprintf(&errors, format, args...) },
			Tell: func(_ any, format string, args ...any) error { fmt.Fprintf(&out, format, args...); return nil }}
		if err := p.tellRecovery(&NewCluster{From: []string{"0", "2"}}, s, nil); err != nil {
			t.Fatal(err)
		}
		if lost := name != ""; strings.Contains(errors.String(), "LOST") != lost || strings.Contains(out.String(), "every acknowledged write is in it") == lost {
			t.Errorf("%q: %s%s", name, out.String(), errors.String())
		}
	}
}

func TestUnprovenStateIsTold(t *testing.T) {
	told := ""
	p := &Program{Notice: func(format string, args ...any) { told += fmt.Sprintf(format, args...) }}
	s := &node.Salvaged{Members: &placement.Configuration{Nodes: make([]placement.Node, 4)}, Unproven: []uint64{3}}
	if err := p.tellLoss(s, false); err != nil || !strings.Contains(told, "no certificate covers the state of groups [3]") {
		t.Errorf("%v: %s", err, told)
	}
}
