package admin

import (
	"context"
	"errors"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// ErrConfined is within the error of Events for a client that is confined to keyspaces.
var ErrConfined = errors.New("a client key that is confined to keyspaces cannot read the cluster's history")

// Events returns a page of the cluster's history. It needs a quorum of group 0.
func (c *Conn) Events(ctx context.Context, q directory.EventQuery) (page directory.EventPage, _ error) {
	raw, err := c.plane.Read(ctx, control.EncodeOp(0, &control.ListEvents{EventQuery: q}))
	if err == nil {
		err = codec.Decode(raw, &page)
	}
	if err == nil && page.Denied {
		err = client.Refuse("use the directory of an operator, or of a client without --keyspaces", "%w", ErrConfined)
	}
	return page, err
}
