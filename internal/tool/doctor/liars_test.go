package doctor

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/tool/health"
)

// Whatever else is wrong with a liar, it is one problem, and no fix runs on its host.
func TestNoStepOnALiarsHost(t *testing.T) {
	for fix, l := range map[string]health.Liar{
		"tagma evidence export incident-node-2": {Standing: health.Attested},
		"tagma node remove 2":                   {Standing: health.Convicted, Removal: "done"},
		"tagma node add":                        {Standing: health.Convicted, Removal: "no spare", Seats: 1},
		"tagma config set remove-liars on":      {Standing: health.Convicted, Removal: "disabled", Seats: 1},
		"tagma evidence ls":                     {Standing: health.Convicted, Removal: "at limit", Seats: 1},
	} {
		for _, answers := range []bool{false, true} {
			f := healthyFacts()
			l.Node = 2
			f.Status.Liars, f.Status.Nodes[2].Down = []health.Liar{l}, !answers
			r := &f.Status.Groups[0].Replicas[2]
			r.Verdict, r.Absent, r.Supported, r.KeySince = health.Lying, !answers, 1, "2001-01-01T00:00:00Z"
			if l.Seats == 0 {
				spare := f.Status.Nodes[2]
				spare.ID, spare.Address, spare.Down = 4, "host4:7400", false
				f.Status.Nodes[2].Groups = nil
				f.Status.Nodes = append(f.Status.Nodes, spare)
				*r, f.Vitals[4] = f.Status.Groups[0].Replicas[3], f.Vitals[3]
				r.ID = 4
			}
			if f.Vitals[2].DiskFull = true; !answers {
				delete(f.Vitals, 2)
			}
			if got := problems(Diagnose(f, DefaultLimits(), "")); strings.Count(got, "\n") != 1 || !strings.Contains(got, "=> "+fix) {
				t.Errorf("%+v, which answers: %t\n%s", l, answers, got)
			}
		}
	}
}

func TestExpelledNodeDoesNotAnswer(t *testing.T) {
	f := healthyFacts()
	f.Status.Nodes = append(f.Status.Nodes, health.Node{ID: 4, Convicted: true})
	f.Status.Liars = []health.Liar{{Node: 4, Standing: health.Convicted, Removal: "done"}}
	if got := fmt.Sprint(Diagnose(f, DefaultLimits(), "")); !strings.Contains(got, "4 of 5 nodes answer") {
		t.Error(got)
	}
}

func TestALiarThatItsZoneNeedsIsReplaced(t *testing.T) {
	f := zonedFacts(6, "abcaccb")
	f.Status.Nodes[6].Convicted = true
	f.Status.Liars = []health.Liar{{Node: 6, Standing: health.Convicted, Removal: "done"}}
	got := problems(Diagnose(f, DefaultLimits(), ""))
	if !strings.Contains(got, "convicted") || strings.Count(got, "=> tagma node replace 6 --address HOST:PORT") != strings.Count(got, "=> ") {
		t.Error(got)
	}
	f.Status.Liars[0].Removal = directory.RemovalAtLimit.String()
	if got := problems(Diagnose(f, DefaultLimits(), "")); !strings.Contains(got, "look for a common cause") {
		t.Errorf("at the limit of removals: %s", got)
	}
}
