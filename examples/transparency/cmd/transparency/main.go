// Transparency runs the nodes of a transparency log, and has the commands to operate and call it:
//
//	tagma init --dir log --nodes 4 --base-port 7400
//	for i in 0 1 2 3; do transparency start log/node-$i & done
//	transparency call append '"a record"' --dir log
//	transparency follow records --from 1 --dir log
package main

import (
	"github.com/tagma-db/tagma/examples/transparency"
	"github.com/tagma-db/tagma/service/servicecli"
)

func main() { servicecli.Main(transparency.New()) }
