package health

import (
	"context"
	"encoding/hex"
	"slices"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/internal/cluster/planner"
	"github.com/tagma-db/tagma/internal/tool/admin"
)

// surveys is how often all replicas are asked before one is called slow: a
// computer may have been busy for a moment.
const surveys = 3

// Survey queries the replicas of all groups in s, which comes from conn.View, and judges
// their answers. The timeout applies to each query.
func Survey(ctx context.Context, conn *admin.Conn, s *directory.Snapshot, timeout time.Duration) Report {
	return SurveyOf(ctx, conn, s, s.LiveGroups(), timeout)
}

// SurveyOf is Survey for some of the groups.
func SurveyOf(ctx context.Context, conn *admin.Conn, s *directory.Snapshot, groups []*directory.Group, timeout time.Duration) Report {
	id := conn.Genesis().ID()
	r := Report{Format: 1, Cluster: hex.EncodeToString(id[:]), Directory: s.Version, Settled: planner.Settled(s), Planner: planner.Verdict(s, time.Now().UnixMilli())}
	r.Staged = stagedRestore(s.Restore)
	accusations, measured := make(chan []accusation, 1), make(chan Sizes, 1)
	go func() { accusations <- askAccusations(ctx, conn, s, awaitLinks(ctx, conn.Group(0), timeout)) }()
	go func() { measured <- AskSizes(ctx, conn, s, timeout) }()
	r.Groups = EachGroup(groups, func(g *directory.Group) Group { return surveyGroup(ctx, conn, s, g, timeout) })
	reconsider(ctx, conn, s, r.Groups, timeout)
	r.Epoch, r.Moves = conn.Group(0).Config().Epoch, Moves(ctx, conn, s, min(timeout, client.DefaultTimeout))
	r.Copies = Copies(ctx, conn, s, r.Groups)
	sizes := <-measured
	removals := removalsNow(sizes.asReports(s))
	r.markLiars(liarsOf(s, removals, <-accusations))
	r.Shortages, r.Undo = ShortagesOf(s), undoOf(s, r.Liars)
	r.Healthy = !slices.ContainsFunc(r.Groups, func(g Group) bool { return !g.Healthy }) && !slices.ContainsFunc(r.Liars, Liar.Certain)
	r.Nodes = sizes.addTo(listNodes(s, removals))
	r.Clients = askAdmissions(ctx, conn, s, r.Groups, min(timeout, client.DefaultTimeout))
	r.noteLimits()
	adviseAll(s, r.Groups)
	r.Hosts = []Domain{}
	if r.Down, r.Zones, r.Summary = []int{}, []Domain{}, []string{}; len(groups) == len(s.LiveGroups()) {
		r.summarize()
		r.ZoneAdvice = r.adviseOnZones(s.Policy.Settings.Rebalance != 0)
	}
	return r
}

// reconsider takes from the verdicts what is due to this host's view, and not to the groups.
func reconsider(ctx context.Context, conn *admin.Conn, s *directory.Snapshot, groups []Group, timeout time.Duration) {
	newest := s
	if slices.ContainsFunc(groups, func(g Group) bool { return !g.Healthy && g.Group != 0 }) {
		if latest, err := conn.Latest(ctx); err == nil && latest.Version > s.Version {
			newest = latest
		}
	}
	excuseEmpty(newest, groups)
	cutOff, down := findCutOff(ctx, conn, s, groups, timeout), confirmedDown(newest, groups)
	for i, g := range groups {
		if !s.Group(g.Group).Condemned() { // the operators have confirmed its loss
			groups[i].allowForVantage(cutOff, down)
		}
	}
}

// adviseAll fits the advice for each group to the rest of the cluster.
func adviseAll(s *directory.Snapshot, groups []Group) {
	around := surroundings{severalGroups: len(s.LiveGroups()) > 1, rootLost: slices.ContainsFunc(groups, func(g Group) bool { return g.Group == 0 && !g.Serving() })}
	for i, g := range groups {
		row := s.Group(g.Group)
		around.destroyed = slices.DeleteFunc(slices.Clone(row.Seats.Nodes), func(id int) bool { return !s.Node(id).Destroyed() })
		groups[i].Condemned = row.Condemned()
		groups[i].Advice = advise(groups[i], around)
	}
}

func surveyGroup(ctx context.Context, conn *admin.Conn, s *directory.Snapshot, row *directory.Group, timeout time.Duration) Group {
	c := conn.Group(row.ID)
	askVersions := func(limit time.Duration) client.Versions {
		asking, cancel := sshagent.WithTimeout(ctx, limit)
		defer cancel()
		return c.ControlPlane().Versions(asking)
	}
	brief := awaitLinks(ctx, c, timeout)
	roster := conn.Roster(row.ID)
	versions := askVersions(brief) // also follows the group into later epochs
	g, now := examine(ctx, conn, row, timeout, brief)
	if now.Config.Epoch != roster.Config.Epoch || slices.ContainsFunc(g.Replicas, func(r Replica) bool { return r.Verdict == OK && versions[r.Seat].Supported == 0 }) {
		versions = askVersions(min(timeout, client.DefaultTimeout)) // a node has started during the survey
	}
	if versions.Active() != 0 { // otherwise too few members answer
		row = conn.WithPolicy(ctx, s, row)
	}
	p := PlacementOf(s, row)
	g.Protocol, g.Epoch, g.Share, g.Changes, g.Reason = versions.Active(), now.Config.Epoch, p.Share, p.Changes, p.Reason
	g.MachineVersion = versions.ActiveMachine()
	for seat := range g.Replicas {
		r := &g.Replicas[seat]
		if seat < len(versions) {
			r.Supported, r.Build, r.MachineVersions = versions[seat].Supported, versions[seat].Build, MachineRangeOf(versions[seat])
		}
		r.Address, r.KeySince = now.Members.Nodes[seat].Address, keySince(conn, s.Node(r.ID)).UTC().Format(time.RFC3339)
	}
	g.MissingLinks = findMissingLinks(ctx, conn, g, now, min(timeout, 2*brief))
	g.discount(func(r Replica) bool {
		return s.Version > 0 && s.Node(r.ID) != nil && s.Node(r.ID).Key != now.Config.Members[r.Seat]
	})
	if slices.ContainsFunc(g.Replicas, Replica.blamesClock) {
		members := slices.DeleteFunc(slices.Clone(s.Nodes), func(n *directory.Node) bool {
			return !slices.ContainsFunc(g.Replicas, func(r Replica) bool { return r.ID == n.ID && !r.Unavailable() })
		})
		clearClocks(&g, askVitals(ctx, conn, members, min(timeout, client.DefaultTimeout)), time.Duration(now.Config.Params.TimeBound)*time.Millisecond)
	}
	return g
}

// awaitLinks waits for the members' connections, so that a node behind a slow link is not
// called down. It returns the timeout for questions that need no ordering, which allows for
// the slowest of those links.
func awaitLinks(ctx context.Context, c *client.Client, timeout time.Duration) (brief time.Duration) {
	ctx, cancel := sshagent.WithTimeout(ctx, timeout)
	defer cancel()
	return min(timeout, time.Second+c.ControlPlane().AwaitLinks(ctx))
}

// examine has every replica order an operation that changes nothing and never reaches
// the state machine. It starts again if the members change meanwhile.
func examine(ctx context.Context, conn *admin.Conn, row *directory.Group, timeout, brief time.Duration) (g Group, roster admin.Roster) {
	c, op := conn.Group(row.ID), control.EncodeOp(row.ID, &control.Version{})
	var lied []bool
	for round := 1; ; round++ {
		if now := conn.Roster(row.ID); lied == nil || now.Config.Epoch != roster.Config.Epoch {
			roster, lied = now, make([]bool, len(now.Config.Members))
		}
		asking, cancel := sshagent.WithTimeout(ctx, timeout)
		answers := c.Survey(asking, op, op)
		cancel()
		probing, cancel := sshagent.WithTimeout(ctx, brief)
		probes := c.Probe(probing)
		cancel()
		gathering, cancel := sshagent.WithTimeout(ctx, timeout)
		exhibits, after := conn.Evidence(gathering, row, probes)
		cancel()
		if after.Config.Epoch != roster.Config.Epoch {
			_, _ = conn.Latest(ctx) // for the ID of a newcomer, which is otherwise shown as -1
			continue
		}
		g = judge(roster.Config, roster.Node, answers, probes, exhibits, lied)
		if round >= surveys || ctx.Err() != nil || !slices.ContainsFunc(g.Replicas, func(r Replica) bool { return r.Verdict == Slow }) {
			return g, roster
		}
	}
}

// keySince returns when a node, which may be nil, got its key. Changes from before the
// directory existed are only in the history of group 0.
func keySince(conn *admin.Conn, n *directory.Node) time.Time {
	since, _ := time.Parse(time.RFC3339, conn.Genesis().Created) // checked with the genesis
	switch {
	case n == nil:
	case n.KeySince != 0:
		return time.UnixMilli(n.KeySince)
	case n.ID < len(conn.Genesis().Nodes) && conn.Genesis().Nodes[n.ID].Key != n.Key.String():
		for cfg := conn.Group(0).Config(); cfg != nil; cfg = cfg.Before {
			if slices.Contains(cfg.Members, n.Key) {
				since = time.UnixMilli(cfg.Base.Time)
			}
		}
	}
	return since
}
