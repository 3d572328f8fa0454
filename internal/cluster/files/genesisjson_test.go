package files

import (
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/test/allocs"
)

func TestShortEntriesOfAGenesisAreNotDecoded(t *testing.T) {
	many := func(entry string) string { return "[" + strings.Repeat(entry+",", 20_000) + entry + "]" }
	for name, fields := range map[string]string{
		"nodes":            `"nodes":` + many("{}"),
		"padded nodes":     `"nodes":` + many("{"+strings.Repeat(" ", minKeyText-5)+"}"),
		"the wrong type":   `"nodes":` + many("0"),
		"a repeated field": `"NODES":` + many("{}") + `,"nodes":[]`,
		"clients":          `"clients":` + many(`""`),
		"operators":        `"operators":` + many(`""`),
		"groups":           `"groups":` + many("{}"),
		"ranges":           `"groups":[{"ranges":` + many("{}") + "}]",
	} {
		t.Run(name, func(t *testing.T) {
			raw := []byte(`{"format":1,"protocol":2,` + fields + "}")
			allocs.Check(t, len(raw), allocs.Default, func() {
				if _, err := DecodeGenesis(raw); err == nil || !strings.Contains(err.Error(), "too short") {
					t.Errorf("the error is %v", err)
				}
			})
			allocs.Check(t, len(raw), allocs.Default, func() {
				if _, err := ApprovedGenesis(&directory.Proposal{Command: &directory.Rebuild{Genesis: raw}}); err == nil {
					t.Error("it is accepted in a proposal")
				}
			})
		})
	}
}

func TestNothingFollowsTheGenesisOfAProposal(t *testing.T) {
	for text, valid := range map[string]bool{"{}\n": true, "{}{}": false, "{}]": false} {
		if _, err := unmarshalGenesis([]byte(text)); (err == nil) != valid {
			t.Errorf("%q: %v", text, err)
		}
	}
}
