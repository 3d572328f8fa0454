// Command queue runs and operates a cluster of the job queue. See docs/guides/own-state-machine.md.
package main

import (
	"github.com/tagma-db/tagma/examples/queue"
	"github.com/tagma-db/tagma/service/servicecli"
)

func main() { servicecli.Main(queue.New()) }
