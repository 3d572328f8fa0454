package client

import (
	"bytes"
	"crypto/ed25519"
	"encoding/hex"
	"fmt"

	"github.com/tagma-db/tagma/pbft"
)

func testKey(i int) ed25519.PrivateKey {
	return ed25519.NewKeyFromSeed(bytes.Repeat([]byte{byte(i + 1)}, ed25519.SeedSize))
}

func publicHex(i int) string {
	return hex.EncodeToString(testKey(i).Public().(ed25519.PublicKey))
}

func testGenesis(n int) *Genesis {
	g := &Genesis{Format: 1, Name: "täst & <co>", Created: "2026-11-24T10:00:00Z", Protocol: 1,
		Clients: []string{publicHex(100)}, Params: NewGenesisParams(pbft.Defaults())}
	for i := range n {
		g.Nodes = append(g.Nodes, GenesisNode{ID: i, Key: publicHex(i), Address: fmt.Sprintf("127.0.0.1:%d", 7400+i), Zone: "z"})
	}
	return g
}
