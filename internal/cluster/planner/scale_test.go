package planner

import (
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// A drift that no report will replace must not widen the tolerance, because that would last.
func TestToleranceFollowsOnlyDriftThatWillEnd(t *testing.T) {
	const bytes, setting = 4000, 10
	owner := &directory.Group{Ranges: directory.Everything()}
	drift := func(n int64) *directory.LoadReport { return &directory.LoadReport{Drift: n} }
	for _, x := range []struct {
		name  string
		group group
		want  int64
	}{
		{"a tenth of the bytes", group{row: owner, available: true, report: drift(bytes / 10)}, 40},
		{"the largest drift", group{row: owner, available: true, report: drift(directory.MaxFigure)}, maxDriftTolerance},
		{"too little for another report", group{row: owner, available: true, report: drift(bytes * setting / 400)}, setting},
		{"a group without a quorum", group{row: owner, report: drift(bytes)}, setting},
		{"a group without ranges", group{row: &directory.Group{}, available: true, report: drift(bytes)}, setting},
		{"a group that the plan creates", group{available: true}, setting},
	} {
		c, s := cluster{groups: []*group{&x.group}}, scale{setting: setting}
		c.allowForDrift(&s, bytes)
		if s.tolerance != x.want {
			t.Errorf("%s: the tolerance is %d%%, want %d%%", x.name, s.tolerance, x.want)
		}
	}
}
