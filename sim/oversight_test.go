package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/sim/internal/tenure"
)

func TestEachDisturbanceHasItsOwnExcuse(t *testing.T) {
	for _, c := range []struct {
		want    tenure.Excuse
		disturb func(w *World)
	}{
		{"", func(*World) {}},
		{"", func(w *World) { w.phase, w.plan.calm = chaos, true }},
		{"", func(w *World) { w.hostile = &hostileClient{} }},
		{excuseFaults, func(w *World) { w.phase = chaos }},
		{excuseAftermath, func(w *World) { w.timelyAt = w.now }},
		{excuseOutage, func(w *World) { w.oversight.disturb(0) }},
		{excuseScarcity, func(w *World) { w.scarcity = &scarcity{} }},
		{excuseRenewal, func(w *World) { w.renewal = &renewal{} }},
		{excuseSlowJobs, func(w *World) { w.plan.lag++ }},
	} {
		w := &World{phase: healed, now: second, plan: plan{lag: int(timelyLag)}}
		w.oversight = newOversight(w)
		c.disturb(w)
		if got := w.oversight.untimely(); got != c.want {
			t.Errorf("the excuse is %q, want %q", got, c.want)
		}
	}
}

func TestMarksCountEachExcuseOnce(t *testing.T) {
	for seed := uint64(1); seed <= 20; seed++ {
		told := map[string]int{}
		r := Run(seed, Options{Crash: true, Tier: "model", Messages: 3000, Log: func(line string) {
			if _, name, ok := strings.Cut(line, "excused: "); ok {
				told[name]++
			}
		}})
		must(t, r)
		var want []string
		for name, uses := range told {
			want = append(want, fmt.Sprintf("excused %d times: %s", uses, name))
		}
		slices.Sort(want)
		got := slices.DeleteFunc(r.Marks, func(mark string) bool { return !strings.HasPrefix(mark, "excused") })
		if !slices.Equal(got, want) {
			t.Fatalf("seed %d has the marks %q, and its story has %q", seed, got, want)
		}
		if told[string(excuseFaults)] > 1 {
			return
		}
	}
	t.Error("no run has used an excuse twice")
}
