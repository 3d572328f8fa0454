package admin

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// ErrMoving says that a list may lack keyspaces, because some were changing their group.
var ErrMoving = errors.New("keyspaces are changing their group")

// AllKeyspaces is Keyspaces for every group. It fails with ErrMoving rather than leave one out.
func (c *Conn) AllKeyspaces(ctx context.Context) (all []control.KeyspaceUsage, _ error) {
	before, err := c.servingGroups(ctx)
	if err != nil {
		return nil, err
	}
	for _, g := range before {
		list, err := c.Keyspaces(ctx, g.ID, g.Ranges)
		if err != nil {
			return nil, err
		}
		all = append(all, list...)
	}
	after, err := c.servingGroups(ctx)
	if err == nil && !slices.EqualFunc(before, after, func(a, b *directory.Group) bool { return a.ID == b.ID && slices.Equal(a.Ranges, b.Ranges) }) {
		err = ErrMoving
	}
	return all, err
}

// servingGroups returns the groups if each serves all that it owns. The directory does not show
// that the source of a move has sealed, or that its target has yet to open.
func (c *Conn) servingGroups(ctx context.Context) ([]*directory.Group, error) {
	s, err := c.Directory(ctx)
	if err != nil {
		return nil, err
	}
	groups := s.LiveGroups()
	for _, g := range groups {
		moving := g.Orders.Move.Ranges
		if len(moving) == 0 || !g.Ranges.Has(moving[0].Lo) {
			continue
		}
		probe := control.ListKeyspaces{Only: true} // any hash at that position that is not reserved
		binary.BigEndian.PutUint32(probe.From[:], uint32(moving[0].Lo))
		if page, err := c.listPage(ctx, g.ID, &probe); err != nil {
			return nil, err
		} else if len(page.Keyspaces) == 0 {
			return nil, ErrMoving
		}
	}
	return groups, nil
}
