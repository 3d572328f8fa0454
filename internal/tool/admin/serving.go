package admin

import (
	"context"
	"fmt"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// notServing says so unless a group orders an operation. Its first report to the directory
// shows only that f+1 members run. A group that is gone has handed on its keyspaces.
func (c *Conn) notServing(ctx context.Context, s *directory.Snapshot, id uint64) string {
	if s.Group(id) == nil {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	if _, err := c.Order(ctx, id, &control.Version{}); err != nil { // any result will do
		return fmt.Sprintf("group %d has the recovered state, but no quorum of nodes %v answers", id, s.Group(id).Seats.Nodes)
	}
	return ""
}
