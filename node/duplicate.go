package node

import (
	"context"
	"errors"
	"time"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/transport"
)

// ErrDuplicate is wrapped by the error of Start, Join and Run for a copy of the
// directory of a node that is running.
var ErrDuplicate = errors.New("another process is running with this node's key")

// probeTimeout bounds the wait for an address that neither answers nor refuses.
const probeTimeout = 5 * time.Second

// refuseDuplicate fails if a server at the node's registered address proves that
// it has the node's key. A copy would contradict the original's votes, and then
// evict it by rotating their key. The caller must not be listening yet.
func (f *folder) refuseDuplicate(ctx context.Context) error {
	identity, err := transport.NewIdentity(f.Key)
	if err != nil {
		return err
	}
	ctx, decide := context.WithCancelCause(ctx)
	defer decide(nil)
	defer time.AfterFunc(probeTimeout, func() { decide(nil) }).Stop()
	inbox := transport.NewInbox(0)
	defer inbox.Close()
	link := transport.Dial(transport.DialOptions{Address: f.Address, Want: identity.Key(), Identity: identity.Protected(), Inbox: inbox,
		Up: func(*transport.Link) { decide(ErrDuplicate) },
		Event: func(e transport.Event) {
			if e.Kind == transport.AtCapacity || e.Kind == transport.Overloaded { // it has proven the key
				decide(ErrDuplicate)
			}
			decide(nil)
		},
	})
	defer link.Close()
	if <-ctx.Done(); !errors.Is(context.Cause(ctx), ErrDuplicate) {
		return nil
	}
	return advice.Refuse("do not start copies of a node; to move one, use `tagma node set --address`",
		"%s: %w: node %d answers at %s", f.Path, ErrDuplicate, f.ID, f.Address)
}
