package governance

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/internal/tool/health"
)

// entry is all that the tools know about one directory command. Any function may be nil.
type entry struct {
	// check refuses a command that would harm the running cluster. --force skips it.
	check func(context.Context, health.Preview) error
	// impact describes what the command does to fault tolerance.
	impact func(context.Context, *health.Impact, health.Preview)
	lossy  []uint64 // the groups in which it may lose acknowledged writes
	copies bool     // it may need more disk space on some nodes
	founds bool     // it founds a new cluster, so no directory runs it

	// accepted runs once the cluster has accepted the command, and returns the command to
	// follow, or nil. Without it, the command is followed only with --wait.
	accepted func(context.Context, *Change, directory.Command) (directory.Command, error)
	// remaining and then confirm are the completion test.
	remaining completion
	confirm   func(context.Context, *admin.Conn, *directory.Snapshot) (string, error)
	policy    bool // remaining needs the policy that each group has confirmed
	// next is the operator's next step while it is incomplete, if that is not followStatus.
	next string
}

const followStatus = "do not repeat it; follow it with `tagma status`"

func entryOf(command directory.Command) entry {
	switch x := command.(type) {
	case *directory.AddNodes:
		return addNodes(x)
	case *directory.ReplaceNode:
		return replaceNode(x)
	case *directory.Pardon:
		return pardon(x)
	case *directory.SetNodeState:
		return setNodeState(x)
	case *directory.SetAddresses:
		return entry{accepted: follow, remaining: readdressed(x)}
	case *directory.SetCapacity:
		return entry{impact: forecast, remaining: settled}
	case *directory.Resize:
		return entry{check: quorumWith(nil), impact: forecast, copies: true, remaining: resized(x)}
	case *directory.MoveKeyspace:
		return moveKeyspace(x)
	case *directory.AbortMove:
		return entry{accepted: follow, remaining: aborted(x)}
	case *directory.RunTask:
		return entry{accepted: follow, remaining: taskDone(x)}
	case *directory.RestoreKeyspaces, *directory.StageRestore:
		return entry{remaining: settled}
	case *directory.PutClient, *directory.PutClients:
		return policyChange()
	case *directory.RevokeClient:
		return policyChange(x.Key)
	case *directory.ChangeOperators:
		return changeOperators(x)
	case *directory.Configure:
		return configure()
	case *directory.Upgrade, *directory.MachineUpgrade:
		return upgradeEntry(directory.UpgradeOf(x))
	case *directory.Condemn:
		return condemn(x)
	case *directory.Refound:
		return refound(x)
	case *directory.Recover:
		return recoverGroups(x)
	case *directory.Rebuild:
		return entry{founds: true, impact: func(_ context.Context, i *health.Impact, p health.Preview) { i.Rebuild(p.Before, x) }}
	}
	panic(fmt.Sprintf("governance: the command %T has no entry", command))
}

// follow is entry.accepted for a command that copies no data, and is therefore always followed.
func follow(_ context.Context, _ *Change, x directory.Command) (directory.Command, error) {
	return x, nil
}

func forecast(ctx context.Context, i *health.Impact, p health.Preview) {
	i.Forecast(ctx, p.Before, p.After)
}

// quorumWith checks the groups in which one of the nodes has a seat, or with nil all groups.
func quorumWith(nodes []int) func(context.Context, health.Preview) error {
	return func(ctx context.Context, p health.Preview) error { return p.CheckQuorum(ctx, nodes, -1) }
}

func addNodes(x *directory.AddNodes) entry {
	return entry{
		impact: func(ctx context.Context, i *health.Impact, p health.Preview) {
			i.Forecast(ctx, p.Before, p.After)
			i.CheckLabels(p.Before, x.Nodes...)
		},
		remaining: joined(x),
	}
}

func replaceNode(x *directory.ReplaceNode) entry {
	return entry{
		check: func(ctx context.Context, p health.Preview) error { return p.CheckQuorum(ctx, []int{x.ID}, x.ID) },
		impact: func(ctx context.Context, i *health.Impact, p health.Preview) {
			i.ReplaceNode(ctx, p.Before, p.After, x)
		},
		accepted: func(ctx context.Context, c *Change, _ directory.Command) (directory.Command, error) {
			switch err := c.awaitReplacement(ctx, x); {
			case err != nil || c.options.Wait:
				return x, err
			case c.Before.Node(x.ID).Key == x.With.Key: // the node need not run at its new address yet
				return &directory.SetAddresses{Nodes: []directory.NodeAddress{{Node: x.ID, Address: x.With.Address}}}, nil
			}
			return nil, nil
		},
		remaining: groupsThat("still have the old node", func(s *directory.Snapshot, g *directory.Group) bool {
			seat := slices.Index(g.Seats.Nodes, x.ID)
			return seat >= 0 && g.Seats.Members.Nodes[seat] != s.Nodes[x.ID].Node
		}),
		confirm: func(ctx context.Context, conn *admin.Conn, s *directory.Snapshot) (string, error) {
			return conn.CatchingUp(ctx, s, x.ID), nil
		},
	}
}

// pardon is a replacement at the same address, whose host the operators trust again.
func pardon(x *directory.Pardon) entry {
	replacement := func(before *directory.Snapshot) *directory.ReplaceNode {
		with := before.Node(x.ID).Identity
		with.Key = x.Key
		return &directory.ReplaceNode{ID: x.ID, With: with}
	}
	e := replaceNode(&directory.ReplaceNode{ID: x.ID})
	e.impact = func(ctx context.Context, i *health.Impact, p health.Preview) {
		i.ReplaceNode(ctx, p.Before, p.After, replacement(p.Before))
		i.Warnings = append(i.Warnings, "The same host is trusted again. The cluster cannot verify the cause: if an intruder controls that host, replace the node instead.")
	}
	e.accepted = func(ctx context.Context, c *Change, _ directory.Command) (directory.Command, error) {
		if err := c.awaitReplacement(ctx, replacement(c.Before)); err != nil || c.options.Wait {
			return x, err
		}
		return nil, nil
	}
	return e
}

func setNodeState(x *directory.SetNodeState) entry {
	if x.State == directory.Active {
		return entry{impact: forecast, remaining: settled}
	}
	return entry{check: quorumWith(x.Nodes), impact: forecast, copies: true,
		remaining: groupsThat("still use the nodes", func(s *directory.Snapshot, g *directory.Group) bool { return usesInactive(s, g, x.Nodes) })}
}

func moveKeyspace(x *directory.MoveKeyspace) entry {
	return entry{
		impact: func(_ context.Context, i *health.Impact, p health.Preview) {
			i.HandOver(p, p.Before.Owner(x.Keyspace).ID, x.Target)
		},
		copies:    true,
		remaining: moved(x),
	}
}

// policyChange is the entry of a command that is complete once all groups have the new policy.
// A key that the command retires cannot follow it.
func policyChange(retired ...auth.PublicKey) entry {
	return entry{
		accepted: func(_ context.Context, c *Change, x directory.Command) (directory.Command, error) {
			if slices.Contains(retired, c.conn.Key().Public()) {
				return nil, nil
			}
			return x, nil
		},
		remaining: groupsThat("have not confirmed the new policy", lacksPolicy),
		policy:    true,
	}
}

func changeOperators(x *directory.ChangeOperators) entry {
	var retired []auth.PublicKey
	for _, o := range x.Remove {
		retired = append(retired, o.Key)
	}
	e := policyChange(retired...)
	e.impact = func(_ context.Context, i *health.Impact, p health.Preview) {
		i.CompareOperators(p.Before.Head, p.After.Head)
	}
	return e
}

func configure() entry {
	e := policyChange()
	e.check = func(_ context.Context, p health.Preview) error { return p.CheckPermanent() }
	e.impact = func(ctx context.Context, i *health.Impact, p health.Preview) {
		i.CompareSettings(ctx, p.Before, p.After)
	}
	return e
}

func condemn(x *directory.Condemn) entry {
	return entry{
		check:    func(ctx context.Context, p health.Preview) error { return p.CheckLost(ctx, x.Group) },
		accepted: follow,
		remaining: groupsThat("still settle a move", func(_ *directory.Snapshot, g *directory.Group) bool {
			m := g.Orders.Move
			return m.Undecided() && m.Source+m.Target-g.ID == x.Group && !g.Condemned() && g.Status.Phase != directory.Sealed
		}),
	}
}

func refound(x *directory.Refound) entry {
	groups := []uint64{x.Group}
	return entry{
		check: func(ctx context.Context, p health.Preview) error { return p.CheckRecovery(ctx, groups, x.Destroyed) },
		lossy: groupsIf(x.Lossy, groups),
		impact: func(_ context.Context, i *health.Impact, p health.Preview) {
			i.HandOver(p, x.Group, x.Successor)
		},
		remaining: groupsThat("still fetch the recovered state", func(_ *directory.Snapshot, g *directory.Group) bool {
			return g.ID == x.Successor && g.Status.Number == 0
		}),
		confirm: func(ctx context.Context, conn *admin.Conn, s *directory.Snapshot) (string, error) {
			return conn.NotServing(ctx, s, x.Successor), nil
		},
	}
}

func groupsIf(condition bool, groups []uint64) []uint64 {
	if !condition {
		return nil
	}
	return groups
}

func recoverGroups(x *directory.Recover) entry {
	var groups []uint64
	for _, terms := range x.Groups {
		groups = append(groups, terms.Group)
	}
	return entry{
		check: func(ctx context.Context, p health.Preview) error { return p.CheckRecovery(ctx, groups, x.Destroyed) },
		lossy: groupsIf(x.AcceptLoss, groups),
		impact: func(_ context.Context, i *health.Impact, p health.Preview) {
			i.CompareReplacements(p.Before, x)
		},
		confirm: func(ctx context.Context, conn *admin.Conn, s *directory.Snapshot) (string, error) {
			return conn.Recovering(ctx, s, x)
		},
		next: "the nodes go on by themselves; run `tagma recover --yes` to keep waiting",
	}
}

// Check refuses a command that would harm the running cluster.
func Check(ctx context.Context, p health.Preview, command directory.Command) error {
	if check := entryOf(command).check; check != nil {
		return check(ctx, p)
	}
	return nil
}

// impactOf compares a directory with the one that follows from a command. The error says why
// the directory would refuse the command.
func impactOf(ctx context.Context, before *directory.Snapshot, command directory.Command) (_ health.Impact, err error) {
	e, i, p := entryOf(command), health.Impact{Effects: []string{}, Warnings: []string{}}, health.Preview{Before: before}
	if !e.founds {
		p.After, err = before.Preview(command, max(time.Now().UnixMilli(), before.Head.HoldUntil))
	}
	if err == nil && e.impact != nil {
		e.impact(ctx, &i, p)
		i.LoseWrites(e.lossy)
	}
	return i, err
}

func upgradeEntry(x *directory.Upgrade) entry {
	again := "--yes"
	if x.Machine != 0 {
		again = fmt.Sprintf("--machine %d", x.Machine)
	}
	return entry{accepted: follow, remaining: upgraded(x), policy: true,
		next: "run `tagma upgrade " + again + "` to keep waiting, or `tagma upgrade` to see what it waits for"}
}
