package health

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/internal/cluster/route"
	"github.com/tagma-db/tagma/internal/tool/admin"
)

// Broken reports whether a group is condemned, or too few of its members answer. If that holds
// only for its next members, it tries whether the group still orders operations.
func (p Presence) Broken(ctx context.Context, conn *admin.Conn, g *directory.Group, timeout time.Duration) bool {
	switch {
	case g.Condemned() || p.LacksQuorum(g.Seats):
		return true
	case !p.LacksQuorum(g.Orders.Step.Next):
		return false
	}
	ctx, cancel := sshagent.WithTimeout(ctx, timeout)
	defer cancel()
	_, err := conn.Order(ctx, g.ID, &control.Version{})
	return err != nil
}

// NotDestroyed returns those of the destroyed nodes that are up with a key which the recovery of
// some groups would give up. A node that has been replaced since it sat in one of them has another.
func (p Presence) NotDestroyed(s *directory.Snapshot, groups []*directory.Group, destroyed []int) (ids []int) {
	declared := directory.Concessions{Destroyed: destroyed}
	for _, id := range destroyed {
		n, seated, replaced := s.Node(id), false, false
		for _, g := range groups {
			seated = seated || slices.Contains(slices.Concat(p.Of(g.Seats), p.Of(g.Orders.Step.Next)), id)
			replaced = replaced || !declared.Gone(g, n)
		}
		if seated || n != nil && p[n.Key] && !replaced {
			ids = append(ids, id)
		}
	}
	return ids
}

// CheckWitnesses refuses to trust the silence of nodes unless a correct node has been asked about them.
func (a Attendance) CheckWitnesses(s *directory.Snapshot) error {
	if need := s.Group(0).Seats.Size().Weak(); a.witnesses < need {
		return advice.Refuse("run the command on a host that reaches more nodes", "this host reaches too few members of group 0 to tell which nodes are down: %d, and %d are needed", a.witnesses, need)
	}
	return nil
}

// OrFaulty ends the advice for a recovery that a running node prevents.
const OrFaulty = "; if a node lies and cannot be stopped, name it with --faulty"

// CheckRecovery refuses to replace groups if one has its quorum, or if a destroyed node is up. They
// may have returned while the proposal collected signatures.
func (p Preview) CheckRecovery(ctx context.Context, ids []uint64, destroyed []int) error {
	const next = "run `tagma recover` again" + OrFaulty
	a, err := p.AskAttendance(ctx, destroyed)
	if err = cmp.Or(err, a.CheckWitnesses(p.Before)); err != nil {
		return err
	}
	var groups []*directory.Group
	for _, id := range ids {
		groups = append(groups, p.Before.Group(id))
	}
	if up := a.NotDestroyed(p.Before, groups, destroyed); len(up) > 0 {
		return advice.Refuse(next, "node %d is declared destroyed, but it answers%s", up[0], a.CutOff())
	}
	for _, g := range groups {
		if !a.Broken(ctx, p.Conn, g, PresenceTimeout(p.Timeout)) {
			return advice.Refuse(next, "group %d has its quorum and needs no recovery%s", g.ID, a.CutOff())
		}
	}
	return admin.Interrupted(ctx)
}

// CheckLost refuses to give up a group that has its quorum. A member that says that it has no state
// does not count.
func (p Preview) CheckLost(ctx context.Context, group uint64) error {
	a, err := p.AskAttendance(ctx, nil)
	if err = cmp.Or(err, a.CheckWitnesses(p.Before)); err != nil {
		return err
	}
	asking, cancel := sshagent.WithTimeout(ctx, PresenceTimeout(p.Timeout))
	defer cancel()
	seats, serving := p.Before.Group(group).Seats, 0
	for _, counts := range Each(a.Of(seats), func(id int) bool {
		answer, err := p.Conn.Ask(asking, route.Node{ID: id, Node: p.Before.Node(id).Node}, group, &control.GetProgress{})
		progress, ok := answer.(*control.Progress)
		return err != nil || ok && progress.Status.Number > 0
	}) {
		if counts {
			serving++
		}
	}
	if serving >= seats.Size().Quorum() {
		return advice.Refuse("replace its failed nodes with `tagma node replace`"+OrFaulty, "group %d has its quorum and needs no recovery%s", group, a.CutOff())
	}
	return admin.Interrupted(ctx)
}

// CompareReplacements compares the groups of a recovery with their successors.
func (i *Impact) CompareReplacements(s *directory.Snapshot, x *directory.Recover) {
	var before, after []*directory.Group
	for _, terms := range x.Groups {
		before, after = append(before, s.Group(terms.Group)), append(after, &directory.Group{ID: terms.Group, Seats: directory.Seats{Nodes: terms.Members}})
	}
	i.compareGroups(membersOf(s, before...), membersOf(s, after...))
	for _, terms := range x.Groups {
		if slices.ContainsFunc(terms.Members, func(id int) bool { return x.Gone(s.Group(terms.Group), s.Node(id)) }) {
			i.warn("Too few other nodes are left, so destroyed ones keep seats and count as faults. Replace them with `tagma node replace` next.")
			break
		}
	}
}
