package planner_test

import (
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/planner"
)

func TestExposures(t *testing.T) {
	for _, x := range []struct {
		zones              string
		stopped            quorum.Set
		outage, compromise string // the zones whose loss the group survives
	}{
		{"a,b,c,d", 0, "abcd", "abcd"},
		{"a,b,c,d", 1, "a", "abcd"},
		{"a,b,a,c", 0, "bc", "bc"},
		{"a,b,c,a,b", 0, "c", "c"},
		{"a,b,c,a,b,c", 0, "abc", ""},
		{"a,b,c,a,b,c", 2, "b", ""},
		{"a,b,a,b,a,b", 0, "", ""},
		{"a,b,c,a,b,c,a,b,c", 0, "abc", ""},
		{"a,,,", 0, "a", "a"},
	} {
		var outage, compromise string
		for _, e := range planner.Exposures(strings.Split(x.zones, ","), x.stopped) {
			if e.SurvivesOutage {
				outage += e.Domain
			}
			if e.SurvivesCompromise {
				compromise += e.Domain
			}
			if e.Members != strings.Count(x.zones, e.Domain) {
				t.Errorf("%+v: got %+v", x, e)
			}
		}
		if outage != x.outage || compromise != x.compromise {
			t.Errorf("%+v: survives the outage of %q and the compromise of %q", x, outage, compromise)
		}
	}
}
