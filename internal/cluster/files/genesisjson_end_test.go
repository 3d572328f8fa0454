package files

import "testing"

func TestNothingFollowsTheGenesisOfAProposal(t *testing.T) {
	for text, valid := range map[string]bool{"{}\n": true, "{}{}": false, "{}]": false} {
		if _, err := unmarshalGenesis([]byte(text)); (err == nil) != valid {
			t.Errorf("%q: %v", text, err)
		}
	}
}
