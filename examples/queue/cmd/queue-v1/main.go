// Command queue-v1 is the first release of the queue, which has only version 1. Start a cluster
// with it to try an upgrade to the command queue.
package main

import (
	"github.com/tagma-db/tagma/examples/queue"
	"github.com/tagma-db/tagma/service/servicecli"
)

func main() { servicecli.Main(queue.FirstRelease()) }
