package governance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/tool/admin"
)

const (
	waitInterval   = 200 * time.Millisecond
	maxPolicyPause = 2 * time.Second
)

// Wait returns once an accepted command has taken full effect, and tells progress
// what remains. If ctx ends first, the error's outcome is unknown.
func Wait(ctx context.Context, c *admin.Conn, command directory.Command, progress func(s *directory.Snapshot, remaining string)) error {
	e, ticker := entryOf(command), time.NewTicker(waitInterval)
	defer ticker.Stop()
	read, remaining := c.Directory, "the directory does not answer" // the first read must include the command
	for pause := waitInterval; ; {
		s, err := read(ctx)
		if errors.Is(err, client.ErrDenied) {
			return incomplete(ctx, followStatus, "this key is no longer admitted")
		} else if err == nil {
			read = c.Latest
		}
		if err == nil && e.policy {
			s = c.WithPolicies(ctx, s)
			ticker.Reset(pause)
			pause = min(pause*3/2, maxPolicyPause)
		}
		if err == nil {
			remaining, err = Remaining(s, command)
			if remaining == "" && err == nil && e.confirm != nil {
				remaining, err = e.confirm(ctx, c, s)
			}
			if remaining == "" {
				return err
			}
			if ctx.Err() == nil {
				progress(s, remaining)
			}
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return incomplete(ctx, cmp.Or(e.next, followStatus), remaining)
		}
	}
}

func incomplete(ctx context.Context, next, remaining string) error {
	if admin.Interrupted(ctx) != nil {
		remaining = "the wait for it was interrupted"
	}
	return &advice.Error{Outcome: client.OutcomeUnknown, Cause: "the command was accepted and may still take effect, but " + remaining, Next: next}
}

// awaitMember waits until a group has certified a configuration with a member.
func awaitMember(ctx context.Context, c *admin.Conn, group uint64, member placement.Node) error {
	if c.Group(group).ControlPlane().Await(ctx, func(m *placement.Configuration) bool { return slices.Contains(m.Nodes, member) }) != nil {
		return incomplete(ctx, followStatus, fmt.Sprintf("group %d has not changed its members yet", group))
	}
	return nil
}
