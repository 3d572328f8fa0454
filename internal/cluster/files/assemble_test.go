package files

import (
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// The first nodes form group 0, where no organisation may have two seats of four. Zones do not change the order.
func TestOnlyOrganisationsTakeTurns(t *testing.T) {
	g, parts := &Genesis{}, []*Part{{Role: directory.OperatorKey}}
	for i, label := range strings.Fields("Xa Xb Xc Ya Zb Wa") {
		p := &Part{Role: directory.NodeKey}
		p.Key, p.Organisation, p.Zone = auth.PublicKey{byte(i + 1)}, label[:1], label[1:]
		parts = append(parts, p)
	}
	if err := Assemble(g, parts); err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, n := range g.Nodes {
		got = append(got, n.Organisation+n.Zone)
	}
	if want := "Xa Ya Zb Wa Xb Xc"; strings.Join(got, " ") != want {
		t.Errorf("the order is %v, want %s", got, want)
	}
}
