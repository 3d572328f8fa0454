package multihost

import (
	"fmt"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// reportedCluster has groups that each report so many bytes under the quotas.
func reportedCluster(quotas directory.Quotas, bytes ...int64) *directory.Snapshot {
	s := &directory.Snapshot{Loads: directory.Loads{}}
	for id := range uint64(len(bytes)) {
		g := &directory.Group{ID: id, Ranges: directory.Ranges{{Lo: id, Hi: id + 1}}}
		r := &directory.LoadReport{Basis: directory.Basis{Served: g.Ranges.Digest()}}
		for _, q := range quotas {
			r.Quotas.Add(directory.Quotas{q}, []byte(q.Pattern), bytes[id])
		}
		s.Groups, s.Loads[id] = append(s.Groups, g), r
	}
	return s
}

func TestQuotaVerdicts(t *testing.T) {
	moved := func(s *directory.Snapshot) { s.Loads[0].Basis.Served[0]++ }
	for name, c := range map[string]struct {
		reached bool
		bytes   []int64
		edit    func(*directory.Snapshot)
		changes message.Ticks
	}{
		"below":                  {false, []int64{50, 49}, nil, never},
		"at the limit":           {false, []int64{50, 50}, nil, second},
		"released":               {true, []int64{50, 49}, nil, second},
		"a source reports late":  {false, []int64{60, 60}, moved, never},
		"a target reports late":  {true, []int64{0, 0}, moved, missingReportWait + second},
		"an old report is above": {true, []int64{100, 0}, moved, never},
		"a successor is silent":  {true, []int64{0, 0}, func(s *directory.Snapshot) { delete(s.Loads, 1) }, missingReportWait + second},
		"a restore switches": {true, []int64{0, 0}, func(s *directory.Snapshot) {
			s.Restore = &directory.StagedRestore{Phase: directory.RestoreSwitching}
		}, missingReportWait + second},
		"a recovery runs": {true, []int64{0, 0}, func(s *directory.Snapshot) { s.Recoveries = []*directory.Recovery{{}} }, never},
		"many groups":     {false, slices.Repeat([]int64{1}, 10_000), nil, 100 * second},
	} {
		quotas := directory.Quotas{{Pattern: "t", Bytes: 100, Reached: c.reached}}
		s := reportedCluster(quotas, c.bytes...)
		if c.edit != nil {
			c.edit(s)
		}
		var x quotaJudge
		x.sums, x.complete = s.SumQuotas(quotas)
		changes := never
		for now := message.Ticks(0); now < 200*second; now += second {
			if x.decide(&clock{now: now}, quotas, s) != nil {
				changes = min(changes, now)
			}
		}
		if changes != c.changes {
			t.Errorf("%s: the verdict changes after %d ticks, want %d", name, changes, c.changes)
		}
	}
}

// BenchmarkSumQuotas has 10,000 groups, each with data under 16 quotas.
func BenchmarkSumQuotas(b *testing.B) {
	var quotas directory.Quotas
	for i := range 16 {
		quotas = append(quotas, directory.Quota{Pattern: fmt.Sprint(i)})
	}
	s := reportedCluster(quotas, slices.Repeat([]int64{1}, 10_000)...)
	for b.Loop() {
		s.SumQuotas(quotas)
	}
}
