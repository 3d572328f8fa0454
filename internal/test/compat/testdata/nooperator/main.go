// Command nooperator creates a cluster without operator keys, which `tagma init` does not offer.
// It takes everything else from the genesis of another cluster.
//
//	nooperator GENESIS NEW-DIR
package main

import (
	"log"
	"os"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/node"
)

func main() {
	g, err := client.ReadGenesis(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	g.Operators, g.Threshold, g.Identities = nil, 0, nil
	if err := node.CreateCluster(os.Args[2], g); err != nil {
		log.Fatal(err)
	}
}
