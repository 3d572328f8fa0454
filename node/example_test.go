package node_test

import (
	"context"
	"fmt"
	"log"
	"path/filepath"
	"sync"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

// This example creates a cluster of four nodes, runs them in one process and writes a
// key. In production each node runs on a host of its own.
func Example() {
	dir, addresses, cleanup := exampleHosts(4) // an empty directory, and a "host:port" for each node
	defer cleanup()

	genesis := &client.Genesis{
		Format: client.GenesisFormat, Protocol: client.NewestProtocol(), Params: client.DefaultGenesisParams(),
		Name: "shop", Created: time.Now().UTC().Format(time.RFC3339), Renewal: true,
		Clients: make([]string, 1), Operators: make([]string, 1), // CreateCluster generates the keys
	}
	for id, address := range addresses {
		genesis.Nodes = append(genesis.Nodes, client.GenesisNode{ID: id, Address: address})
	}
	if err := node.CreateCluster(dir, genesis); err != nil {
		log.Fatal(err)
	}

	var nodes sync.WaitGroup
	defer nodes.Wait()
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	for id := range addresses {
		nodes.Go(func() {
			if err := node.Run(ctx, node.Options{Dir: filepath.Join(dir, fmt.Sprint("node-", id))}); err != nil {
				log.Fatal(err)
			}
		})
	}

	c, err := client.Open(client.Options{Dir: filepath.Join(dir, "client"), Timeout: time.Minute})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	_, revision, err := c.Put(ctx, kv.Put{Key: []byte("greeting"), Value: []byte("hello")})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("written at revision", revision)
	// Output: written at revision 2
}
