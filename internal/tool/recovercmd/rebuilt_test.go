package recovercmd

import (
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/test/bubble"
)

// stoppedNotebooks returns a cluster that has acknowledged one write, and then stopped.
func stoppedNotebooks(t *testing.T, n *bubble.Network) *notebooks {
	c := newNotebooks(t, n, 0)
	c.start("same", "same", "same", "same")
	c.want(c.do("first"), "1 ")
	<-time.After(5 * time.Second) // in virtual time, so that every node has executed it
	c.StopAll()
	return c
}

func TestNotesAreAlwaysAnArrayInJSON(t *testing.T) {
	bubble.Run(t, func(t *testing.T, n *bubble.Network) {
		c := stoppedNotebooks(t, n)
		c.want(c.quorum("--from DIR/node-0 --from DIR/node-1 -w json"), `"complete":true`, `"notes":[]`)
		c.want(c.quorum("--from DIR/node-0 --accept-empty -w json"), `"complete":false`, `"WARNING: the directory of node 1 was left out`)
	})
}
