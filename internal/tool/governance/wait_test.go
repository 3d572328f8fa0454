package governance

import (
	"context"
	"crypto/ed25519"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/test/testport"
	"github.com/tagma-db/tagma/internal/tool/admin"
)

func TestOnlyAnUpgradeIsToBeRepeatedAfterATimeout(t *testing.T) {
	g := &client.Genesis{Format: 1, Protocol: client.NewestProtocol(), Name: "test", Created: "2026-01-01T00:00:00Z", Params: client.DefaultGenesisParams(),
		Nodes: []client.GenesisNode{{Key: directorytest.Signer(0).Public().String(), Address: testport.Address(t)}}}
	conn, err := admin.Open(client.Options{Genesis: g, Key: ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	expired, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	for want, command := range map[string]directory.Command{"`tagma upgrade --yes` to keep waiting": &directory.Upgrade{}, "do not repeat it": &directory.AddNodes{}} {
		if err := Wait(expired, conn, command, nil); !client.Unknown(err) || !strings.Contains(err.Error(), want) {
			t.Errorf("%T: %v, want %q", command, err, want)
		}
	}
}
