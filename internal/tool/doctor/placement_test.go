package doctor

import (
	"slices"
	"strings"
	"testing"
)

func placementFindings(f Facts) []Finding {
	checks := Diagnose(f, DefaultLimits(), "").Checks
	return checks[slices.IndexFunc(checks, func(c Check) bool { return c.Name == "placement" })].Findings
}

func TestNodesThatAreHeldBackGetOneNote(t *testing.T) {
	f := zonedFacts(4, "abcdef")
	for _, id := range []int{4, 5} {
		f.Status.Nodes[id].HeldBack, f.Status.Nodes[id].Capacity = true, id-2
	}
	got := placementFindings(f)
	want := Finding{Severity: Note, Text: "an earlier full disk still keeps further replicas off nodes 4 and 5, which can delay repairs",
		Fix: "tagma node set 4 --capacity 2  # let node 4 take replicas again, now that its disk is no longer full; then run the doctor again for the next node"}
	if len(got) != 1 || got[0] != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestOneNodeThatIsHeldBackGetsANoteWithOrWithoutRebalancing(t *testing.T) {
	for _, rebalance := range []bool{true, false} {
		f := zonedFacts(4, "abcde")
		f.Rebalance, f.Status.Nodes[4].HeldBack = rebalance, true
		got := placementFindings(f)
		if !slices.ContainsFunc(got, func(x Finding) bool { return strings.HasPrefix(x.Fix, "tagma node set 4 ") }) {
			t.Errorf("with rebalance %v: %+v", rebalance, got)
		}
	}
}

func TestTheNodeThatAZoneNeedsIsNamedOnce(t *testing.T) {
	f := zonedFacts(6, "abcaccb")
	for id := range 6 {
		f.Status.Nodes[id].Groups = []uint64{0, 1, 2}
	}
	f.Status.Nodes[6].HeldBack = true
	if got := placementFindings(f); len(got) != 1 || got[0].Severity != Problem || !strings.HasPrefix(got[0].Fix, "tagma node set 6 ") {
		t.Errorf("got %+v", got)
	}
}

func TestAProblemWithAnotherFixDoesNotHideANodeThatIsHeldBack(t *testing.T) {
	f := zonedFacts(6, "abcaccc")
	f.Status.Nodes[6].HeldBack = true
	if got := placementFindings(f); len(got) != 2 || got[0].Severity != Problem || !strings.HasPrefix(got[1].Fix, "tagma node set 6 ") {
		t.Errorf("got %+v", got)
	}
}
