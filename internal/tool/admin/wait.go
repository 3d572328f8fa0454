package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/planner"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/placement"
)

const (
	waitInterval   = 200 * time.Millisecond
	maxPolicyPause = 2 * time.Second
)

// Wait returns once an accepted command has taken full effect, and tells progress
// what remains. If ctx ends first, the error's outcome is unknown.
func (c *Conn) Wait(ctx context.Context, command directory.Command, progress func(s *directory.Snapshot, remaining string)) error {
	ticker := time.NewTicker(waitInterval)
	defer ticker.Stop()
	read, remaining := c.Directory, "the directory does not answer" // the first read must include the command
	for pause := waitInterval; ; {
		s, err := read(ctx)
		if errors.Is(err, client.ErrDenied) {
			return incomplete(ctx, followStatus, "this key is no longer admitted")
		} else if errors.Is(err, ErrNoDirectory) {
			s, _, err = c.View(ctx)
		} else if err == nil {
			read = c.Latest
		}
		if err == nil && waitsForPolicy(command) && protocol.Has(s.Protocol(), protocol.PolicyChanges) {
			s = c.WithPolicies(ctx, s)
			ticker.Reset(pause)
			pause = min(pause*3/2, maxPolicyPause)
		}
		if err == nil {
			remaining, err = Remaining(s, command)
			if x, ok := command.(*directory.ReplaceNode); ok && remaining == "" {
				remaining = c.catchingUp(ctx, s, x.ID)
			} else if x, ok := command.(*directory.Refound); ok && remaining == "" {
				remaining = c.notServing(ctx, s, x.Successor)
			} else if x, ok := command.(*directory.Recover); ok {
				remaining, err = c.recovering(ctx, s, x)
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
			if _, upgrade := command.(*directory.Upgrade); upgrade {
				return incomplete(ctx, followUpgrade, remaining)
			} else if _, recovery := command.(*directory.Recover); recovery {
				return incomplete(ctx, followRecovery, remaining)
			}
			return incomplete(ctx, followStatus, remaining)
		}
	}
}

// What to do about a command that is not complete yet.
const (
	followStatus  = "do not repeat it; follow it with `tagma status`"
	followUpgrade = "run `tagma upgrade --yes` to keep waiting, or `tagma upgrade` to see what it waits for"

	followRecovery = "the nodes go on by themselves; run `tagma recover --yes` to keep waiting"
)

func incomplete(ctx context.Context, next, remaining string) error {
	if Interrupted(ctx) != nil {
		remaining = "the wait for it was interrupted"
	}
	return &advice.Error{Outcome: pbft.OutcomeUnknown, Cause: "the command was accepted and may still take effect, but " + remaining, Next: next}
}

// AwaitMember waits until a group has certified a configuration with a member.
func (c *Conn) AwaitMember(ctx context.Context, group uint64, member placement.Node) error {
	if c.Group(group).Await(ctx, func(m *placement.Configuration) bool { return slices.Contains(m.Nodes, member) }) != nil {
		return incomplete(ctx, followStatus, fmt.Sprintf("group %d has not changed its members yet", group))
	}
	return nil
}

// catchingUp names a group in which a node does not take part yet, or returns "".
func (c *Conn) catchingUp(ctx context.Context, s *directory.Snapshot, id int) string {
	for _, group := range s.Nodes[id].Groups {
		asking, cancel := context.WithTimeout(ctx, time.Second)
		probes := c.Group(group).Probe(asking)
		cancel()
		if seat := slices.Index(s.Groups[group].Seats.Nodes, id); seat >= 0 && seat < len(probes) {
			if r := probes[seat].Report; r == nil || r.State != "" {
				return fmt.Sprintf("node %d has not caught up with group %d", id, group)
			}
		}
	}
	return ""
}

// Remaining says what an accepted command still waits for, or "" if it is over. For one that
// changes the policy, the snapshot must come from WithPolicies.
func Remaining(s *directory.Snapshot, command directory.Command) (string, error) {
	groups := func(what string, pending func(*directory.Group) bool) (string, error) {
		all := s.LiveGroups()
		total := len(all)
		if left := slices.DeleteFunc(all, func(g *directory.Group) bool { return !pending(g) }); len(left) > 0 {
			return fmt.Sprintf("%d of %d groups %s (first: group %d)", len(left), total, what, left[0].ID), nil
		}
		return "", nil
	}
	involves := func(g *directory.Group, ids ...int) bool {
		return slices.ContainsFunc(g.Involved(), func(id int) bool { return slices.Contains(ids, id) && s.Nodes[id].State != directory.Active })
	}
	switch x := command.(type) {
	case *directory.PutClient, *directory.RevokeClient, *directory.Configure, *directory.ChangeOperators:
		return groups("have not confirmed the new policy", func(g *directory.Group) bool { return g.Status.Policy < s.Policy.Number })
	case *directory.Upgrade:
		if s.Protocol() < x.Version {
			return UpgradeWaitsFor(s), nil
		}
		return groups("have not confirmed the new version", func(g *directory.Group) bool { return g.Status.Policy < s.Policy.Number && !g.Condemned() })
	case *directory.AbortMove:
		return remainingAbort(s, x)
	case *directory.RunTask:
		if s.Queued(x.Keyspace) {
			return fmt.Sprintf("the change waits for group %d", s.Owner(x.Keyspace).ID), nil
		}
		return groups("still work on the keyspace", func(g *directory.Group) bool {
			return g.Status.Task < g.Orders.Task.Number && slices.Equal(g.Orders.Task.Keyspace, x.Keyspace)
		})
	case *directory.Condemn:
		return groups("still settle a move", func(g *directory.Group) bool {
			m := g.Orders.Move
			return m.Undecided() && m.Source+m.Target-g.ID == x.Group && !g.Condemned() && g.Status.Phase != directory.Sealed
		})
	case *directory.Refound:
		return groups("still fetch the recovered state", func(g *directory.Group) bool { return g.ID == x.Successor && g.Status.Number == 0 })
	case *directory.MoveKeyspace:
		return remainingMove(s, x)
	case *directory.ReplaceNode:
		return groups("still have the old node", func(g *directory.Group) bool {
			seat := slices.Index(g.Seats.Nodes, x.ID)
			return seat >= 0 && g.Seats.Members.Nodes[seat] != s.Nodes[x.ID].Node
		})
	case *directory.SetAddresses:
		return groups("still have an old address", func(g *directory.Group) bool {
			return !g.Condemned() && slices.ContainsFunc(x.Nodes, func(n directory.NodeAddress) bool {
				seat := slices.Index(g.Seats.Nodes, n.Node)
				return seat >= 0 && g.Seats.Members.Nodes[seat].Address != s.Nodes[n.Node].Address
			})
		})
	case *directory.Resize:
		return groups("still change their members", func(g *directory.Group) bool {
			return g.Resizing() || len(g.Seats.Nodes) != s.Head.GroupSize || involves(g, x.Remove...)
		})
	case *directory.SetNodeState:
		if x.State != directory.Active {
			return groups("still use the nodes", func(g *directory.Group) bool { return involves(g, x.Nodes...) })
		}
	case *directory.AddNodes:
		if left := remainingJoin(s, x); left != "" {
			return left, nil
		}
	}
	if !planner.Settled(s) {
		return "the cluster is rebalancing", nil
	}
	return "", nil
}

func remainingJoin(s *directory.Snapshot, x *directory.AddNodes) string {
	for _, n := range s.Nodes {
		if n.DownSince != 0 && n.State != directory.Removed && slices.Contains(x.Nodes, n.Identity) {
			return fmt.Sprintf("node %d is not running", n.ID)
		} else if n.State == directory.Active && !s.Supports(n) && slices.Contains(x.Nodes, n.Identity) {
			return fmt.Sprintf("node %d has not shown that it supports protocol version %d", n.ID, s.Upgrade.Version)
		}
	}
	return ""
}

func remainingAbort(s *directory.Snapshot, x *directory.AbortMove) (string, error) {
	if g := s.Group(x.Source); g != nil && g.Orders.Move.Number == x.Number && g.Orders.Move.Undecided() {
		return fmt.Sprintf("group %d has not cancelled the move yet", x.Source), nil
	}
	if g := s.Group(x.Target); g != nil && len(x.Ranges.Without(g.Ranges)) == 0 {
		return "", advice.Refuse("move keyspaces back with `tagma keyspace move`", "move %d was sealed before it could be cancelled, and is complete", x.Number)
	}
	return "", nil
}

func remainingMove(s *directory.Snapshot, x *directory.MoveKeyspace) (string, error) {
	owner := s.Owner(x.Keyspace)
	if m := owner.Orders.Move; m.Target == x.Target && m.Ranges.Has(directory.Position(x.Keyspace)) {
		return "the keyspace is moving", nil
	}
	if owner.ID != x.Target {
		return "", advice.Refuse("check both groups with `tagma status`, and try again", "the move was cancelled: keyspace %q is in group %d", x.Keyspace, owner.ID)
	}
	return "", nil
}

// UpgradeWaitsFor says what keeps a started upgrade from taking effect.
func UpgradeWaitsFor(s *directory.Snapshot) string {
	const shown = 8
	ids := s.UpgradeBlockers()
	switch {
	case len(ids) == 0:
		return "group 0 has yet to activate the new version"
	case len(ids) > shown:
		return fmt.Sprintf("nodes %v and %d more have not shown that they support the new version", ids[:shown], len(ids)-shown)
	}
	return fmt.Sprintf("nodes %v have not shown that they support the new version", ids)
}
