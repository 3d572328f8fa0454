package health

import (
	"regexp"
	"strings"
	"testing"
)

func TestSummaryJudgesOrganisations(t *testing.T) {
	for organisations, want := range map[string]string{ // of each node, one letter each; - is none
		"----":  `^$`,
		"aaaa":  `^$`,
		"abca":  `^organisation compromise: not survived; .* organisation "a" .* needs four of them, and five to expel one$`,
		"aa--":  `^organisation compromise: not survived; .* could corrupt the cluster$`,
		"abcd":  `^organisation compromise: survived; .* needs a fifth$`,
		"abcde": `^organisation compromise: survived; .* organisation lie$`,
	} {
		r := zoned(4, strings.Repeat("z", len(organisations)))
		for id := range r.Nodes {
			r.Nodes[id].Organisation = strings.Trim(organisations[id:id+1], "-")
		}
		if r.summarize(); !regexp.MustCompile(want).MatchString(strings.Join(r.Summary, "\n")) {
			t.Errorf("%s: %q", organisations, r.Summary)
		}
	}
}
