package cli

import (
	"slices"
	"testing"
)

func TestViaFlag(t *testing.T) {
	var via coordinators
	if err := via.Set("5, 900=gate.example.org:7409"); err != nil || !slices.Equal(via.ids, []int{5, 900}) || via.addresses[900] != "gate.example.org:7409" {
		t.Errorf("%+v: %v", via, err)
	}
	for _, bad := range []string{"", "-1", "node", "1,", "1=", "1=host"} {
		if new(coordinators).Set(bad) == nil {
			t.Errorf("%q is accepted", bad)
		}
	}
}
