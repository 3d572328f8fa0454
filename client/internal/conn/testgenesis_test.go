package conn

import (
	"bytes"
	"crypto/ed25519"
	"encoding/hex"
	"fmt"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

func testKey(i int) ed25519.PrivateKey {
	return ed25519.NewKeyFromSeed(bytes.Repeat([]byte{byte(i + 1)}, ed25519.SeedSize))
}

func publicHex(i int) string {
	return hex.EncodeToString(testKey(i).Public().(ed25519.PublicKey))
}

func testGenesis(n int) *files.Genesis {
	g := &files.Genesis{Format: 1, Name: "täst & <co>", Created: "2026-11-24T10:00:00Z", Protocol: protocol.Newest,
		Clients: []string{publicHex(100)}, Params: files.NewGenesisParams(message.Defaults())}
	for i := range n {
		g.Nodes = append(g.Nodes, files.GenesisNode{ID: i, Key: publicHex(i), Address: fmt.Sprintf("127.0.0.1:%d", 7400+i), Zone: "z"})
	}
	return g
}

func testOptions(t *testing.T, g *files.Genesis) Options {
	t.Helper()
	known, err := files.FirstDirectory(g, nil)
	if err != nil {
		t.Fatal(err)
	}
	return Options{Genesis: g, Known: known, Key: files.PrivateKey(testKey(100)), Keyspace: "k", Timeout: 5 * time.Second}
}
