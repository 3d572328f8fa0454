package governance

import (
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/planner"
)

// A completion says what an accepted command still waits for in a directory, or "" if it is
// over. The error says that it has ended without its effect.
type completion func(*directory.Snapshot) (string, error)

// Remaining applies a command's completion. For a command that changes the policy, the
// snapshot must come from WithPolicies.
func Remaining(s *directory.Snapshot, command directory.Command) (string, error) {
	if remaining := entryOf(command).remaining; remaining != nil {
		return remaining(s)
	}
	return "", nil
}

// groupsThat waits until no group is pending.
func groupsThat(what string, pending func(*directory.Snapshot, *directory.Group) bool) completion {
	return func(s *directory.Snapshot) (string, error) {
		all := s.LiveGroups()
		if left := slices.DeleteFunc(all, func(g *directory.Group) bool { return !pending(s, g) }); len(left) > 0 {
			return fmt.Sprintf("%d of %d groups %s (first: group %d)", len(left), len(all), what, left[0].ID), nil
		}
		return "", nil
	}
}

func lacksPolicy(s *directory.Snapshot, g *directory.Group) bool {
	return g.Status.Policy < s.Policy.Number
}

func usesInactive(s *directory.Snapshot, g *directory.Group, ids []int) bool {
	return slices.ContainsFunc(g.Involved(), func(id int) bool { return slices.Contains(ids, id) && s.Nodes[id].State != directory.Active })
}

func settled(s *directory.Snapshot) (string, error) {
	if !planner.Settled(s) {
		return "the cluster is rebalancing", nil
	}
	return "", nil
}

func readdressed(x *directory.SetAddresses) completion {
	return groupsThat("still have an old address", func(s *directory.Snapshot, g *directory.Group) bool {
		return !g.Condemned() && slices.ContainsFunc(x.Nodes, func(n directory.NodeAddress) bool {
			seat := slices.Index(g.Seats.Nodes, n.Node)
			return seat >= 0 && g.Seats.Members.Nodes[seat].Address != s.Nodes[n.Node].Address
		})
	})
}

func resized(x *directory.Resize) completion {
	return groupsThat("still change their members", func(s *directory.Snapshot, g *directory.Group) bool {
		return g.Resizing() || len(g.Seats.Nodes) != s.Head.GroupSize || usesInactive(s, g, x.Remove)
	})
}

func taskDone(x *directory.RunTask) completion {
	working := groupsThat("still work on the keyspace", func(_ *directory.Snapshot, g *directory.Group) bool {
		return g.Status.Task < g.Orders.Task.Number && slices.Equal(g.Orders.Task.Keyspace, x.Keyspace)
	})
	return func(s *directory.Snapshot) (string, error) {
		if s.Queued(x.Keyspace) {
			return fmt.Sprintf("the change waits for group %d", s.Owner(x.Keyspace).ID), nil
		}
		return working(s)
	}
}

func upgraded(x *directory.Upgrade) completion {
	behind := groupsThat("have not confirmed the new version", func(s *directory.Snapshot, g *directory.Group) bool {
		return lacksPolicy(s, g) && !g.Condemned()
	})
	return func(s *directory.Snapshot) (string, error) {
		if s.Protocol() < x.Version || s.Policy.MachineVersion() < x.Machine {
			return upgradeWaitsFor(s), nil
		}
		return behind(s)
	}
}

// upgradeWaitsFor says what keeps a started upgrade from taking effect.
func upgradeWaitsFor(s *directory.Snapshot) string {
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

func joined(x *directory.AddNodes) completion {
	return func(s *directory.Snapshot) (string, error) {
		for _, n := range s.Nodes {
			if n.DownSince != 0 && n.State != directory.Removed && slices.Contains(x.Nodes, n.Identity) {
				return fmt.Sprintf("node %d is not running", n.ID), nil
			} else if n.State == directory.Active && !s.Supports(n) && slices.Contains(x.Nodes, n.Identity) {
				return fmt.Sprintf("node %d has not shown that it supports %s", n.ID, s.Upgrade.Subject()), nil
			}
		}
		return settled(s)
	}
}

func aborted(x *directory.AbortMove) completion {
	return func(s *directory.Snapshot) (string, error) {
		if g := s.Group(x.Source); g != nil && g.Orders.Move.Number == x.Number && g.Orders.Move.Undecided() {
			return fmt.Sprintf("group %d has not cancelled the move yet", x.Source), nil
		}
		if g := s.Group(x.Target); g != nil && len(x.Ranges.Without(g.Ranges)) == 0 {
			return "", advice.Refuse("move keyspaces back with `tagma keyspace move`", "move %d was sealed before it could be cancelled, and is complete", x.Number)
		}
		return "", nil
	}
}

func moved(x *directory.MoveKeyspace) completion {
	return func(s *directory.Snapshot) (string, error) {
		if s.Waiting.MoveWaits(x.Keyspace) {
			return "the move has yet to start", nil
		}
		owner := s.Owner(x.Keyspace)
		if m := owner.Orders.Move; m.Target == x.Target && m.Ranges.Has(directory.Position(x.Keyspace)) {
			return "the keyspace is moving", nil
		}
		if owner.ID != x.Target {
			return "", advice.Refuse("check both groups with `tagma status`, and try again", "the move was cancelled: keyspace %q is in group %d", x.Keyspace, owner.ID)
		}
		return "", nil
	}
}
