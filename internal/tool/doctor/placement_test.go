package doctor

import (
	"slices"
	"strings"
	"testing"
)

func TestNodesThatAreHeldBackGetOneNote(t *testing.T) {
	f := zonedFacts(4, "abcdef")
	for _, id := range []int{4, 5} {
		f.Status.Nodes[id].HeldBack, f.Status.Nodes[id].Capacity = true, id-2
	}
	report := Diagnose(f, DefaultLimits(), "")
	got := report.Checks[slices.IndexFunc(report.Checks, func(c Check) bool { return c.Name == "placement" })].Findings
	want := Finding{Severity: Note, Text: "an earlier full disk still keeps further replicas off nodes 4 and 5, which can delay repairs",
		Fix: "tagma node set 4 --capacity 2  # let node 4 take replicas again, now that its disk is no longer full"}
	if len(got) != 1 || got[0] != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestOneNodeThatIsHeldBackGetsANoteWithOrWithoutRebalancing(t *testing.T) {
	for _, rebalance := range []bool{true, false} {
		f := zonedFacts(4, "abcde")
		f.Rebalance, f.Status.Nodes[4].HeldBack = rebalance, true
		report := Diagnose(f, DefaultLimits(), "")
		got := report.Checks[slices.IndexFunc(report.Checks, func(c Check) bool { return c.Name == "placement" })].Findings
		if !slices.ContainsFunc(got, func(x Finding) bool { return strings.HasPrefix(x.Fix, "tagma node set 4 ") }) {
			t.Errorf("with rebalance %v: %+v", rebalance, got)
		}
	}
}
