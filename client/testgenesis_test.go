package client

import (
	"bytes"
	"crypto/ed25519"
	"encoding/hex"
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

func testKey(i int) ed25519.PrivateKey {
	return ed25519.NewKeyFromSeed(bytes.Repeat([]byte{byte(i + 1)}, ed25519.SeedSize))
}

func publicHex(i int) string {
	return hex.EncodeToString(testKey(i).Public().(ed25519.PublicKey))
}

func testGenesis(n int) *Genesis {
	g := &Genesis{Format: 1, Name: "täst & <co>", Created: "2026-11-24T10:00:00Z", Protocol: protocol.Newest,
		Clients: []string{publicHex(100)}, Params: DefaultGenesisParams()}
	for i := range n {
		g.Nodes = append(g.Nodes, GenesisNode{ID: i, Key: publicHex(i), Address: fmt.Sprintf("127.0.0.1:%d", 7400+i), Zone: "z"})
	}
	return g
}

// standIn returns a client with the numbered key, whose calls a function answers.
func standIn(t *testing.T, key int, answer func(keyspace []byte, k *conn.Call) conn.Outcome) *Client {
	t.Helper()
	return standInWith(t, Options{Genesis: testGenesis(1), Key: testKey(key)}, answer)
}

func standInWith(t *testing.T, o Options, answer func(keyspace []byte, k *conn.Call) conn.Outcome) *Client {
	t.Helper()
	settings, err := o.load()
	if err != nil {
		t.Fatal(err)
	}
	keyspace, err := conn.StandIn(settings, answer)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(keyspace.Router.Close)
	return newClient(keyspace)
}
