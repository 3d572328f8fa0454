package files

import (
	"strconv"
	"strings"
	"testing"
)

// The first nodes form group 0, where an organisation with two seats of four would be worse than such a zone.
func TestOrganisationsTakeTurnsBeforeZones(t *testing.T) {
	var nodes []GenesisNode
	for i, label := range strings.Fields("Xa Xb Xc Ya Za Wa") {
		nodes = append(nodes, GenesisNode{Key: strconv.Itoa(i), Organisation: label[:1], Zone: label[1:]})
	}
	var got []string
	for _, n := range numberInTurn(nodes) {
		got = append(got, n.Organisation+n.Zone)
	}
	if want := "Xa Ya Za Wa Xb Xc"; strings.Join(got, " ") != want {
		t.Errorf("the order is %v, want %s", got, want)
	}
}
