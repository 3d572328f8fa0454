package admin

import (
	"context"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/internal/transport"
)

// locateTimeout bounds the wait for an address that neither answers nor refuses.
const locateTimeout = 2 * time.Second

// Locate returns those of the new addresses at which the nodes already run, so that the
// identity in dir can reach a cluster that has left its registered addresses. They are only
// hints, because every link checks the node's key. An unreadable dir gives none.
func Locate(ctx context.Context, dir string, moved []directory.NodeAddress) (found []directory.NodeAddress) {
	g, known, errKnown := files.ReadKnown(dir)
	key, errKey := files.OpenKey(dir)
	if errKnown != nil || errKey != nil {
		return nil
	}
	identity, err := key.Identity(g.ID())
	if err != nil {
		return nil
	}
	ctx, cancel := sshagent.WithTimeout(ctx, locateTimeout)
	defer cancel()
	inbox := transport.NewInbox(0)
	defer inbox.Close()
	verdicts := make([]chan bool, len(moved))
	for i, x := range moved {
		verdicts[i] = make(chan bool, 1)
		decide := func(there bool) {
			select {
			case verdicts[i] <- there:
			default:
			}
		}
		var want transport.Key
		if n := known.Node(x.Node); n != nil {
			want = n.Key
		}
		// Another key may be one that the node has rotated to, unless the address is another node's.
		free := !slices.ContainsFunc(known.Nodes, func(n *directory.Node) bool { return n.ID != x.Node && n.Address == x.Address })
		defer transport.Dial(transport.DialOptions{Address: x.Address, Want: want, Identity: identity, Inbox: inbox,
			Up: func(*transport.Link) { decide(true) },
			Event: func(e transport.Event) {
				decide(e.Kind == transport.AtCapacity || e.Kind == transport.Overloaded || e.Kind == transport.RefusedKey && free)
			},
		}).Close()
		context.AfterFunc(ctx, func() { decide(false) })
	}
	for i, x := range moved {
		if <-verdicts[i] {
			found = append(found, x)
		}
	}
	return found
}
