package health

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/tool/admin"
)

const resurveyInterval = 250 * time.Millisecond

const repairFirst = "start or replace the unhealthy nodes first (see `tagma status`), or use --force"

// Preview is a cluster before and after an operator command.
type Preview struct {
	Before, After *directory.Snapshot

	// Only checks of the running cluster need these.
	Conn    *admin.Conn
	Timeout time.Duration
	Faulty  []int // nodes whose signs of life a recovery ignores
}

// CheckQuorum surveys the groups in which one of the nodes has a seat, or with nil all groups.
// It fails if one would lack a healthy quorum without the node replaced, which may be -1.
// Replicas that are only behind get until the timeout to catch up.
func (p Preview) CheckQuorum(ctx context.Context, nodes []int, replaced int) error {
	conn, after, timeout := p.Conn, p.After, p.Timeout
	groups := groupsAtRisk(after.LiveGroups(), nodes)
	maxLag, deadline := uint64(conn.Genesis().Params.WindowSlots), time.Now().Add(timeout)
	for {
		surveyed := EachGroup(groups, func(g *directory.Group) Group { return surveyGroup(ctx, conn, after, g, timeout) })
		if err := admin.Interrupted(ctx); err != nil {
			return err
		}
		err := checkSurvey(after, surveyed, replaced, maxLag)
		if err == nil || time.Now().After(deadline) || checkSurvey(after, recovered(surveyed), replaced, maxLag) != nil {
			return err
		}
		if !async.Sleep(ctx, resurveyInterval) {
			return cmp.Or(admin.Interrupted(ctx), err)
		}
	}
}

// groupsAtRisk selects the groups for CheckQuorum. It leaves out those that the planner has formed
// with nodes that are still starting, because they hold nothing, and are retired if they fail.
func groupsAtRisk(all []*directory.Group, nodes []int) []*directory.Group {
	return slices.DeleteFunc(all, func(g *directory.Group) bool {
		unstarted := g.ID != 0 && g.Status.Number == 0 && len(g.Ranges) == 0 && g.Orders.Move.Number == 0
		unaffected := nodes != nil && !slices.ContainsFunc(g.Seats.Nodes, func(id int) bool { return slices.Contains(nodes, id) })
		return unstarted || unaffected
	})
}

// recovered changes a survey as if every replica that runs and does not lie had caught up.
func recovered(surveyed []Group) []Group {
	for _, g := range surveyed {
		for seat, r := range g.Replicas {
			if r.Verdict != Down && r.Verdict != Lying {
				g.Replicas[seat].Verdict = OK
			}
		}
	}
	return surveyed
}

func checkSurvey(after *directory.Snapshot, surveyed []Group, replaced int, maxLag uint64) error {
	for _, g := range surveyed {
		if err := g.checkQuorumWithout(replaced, maxLag); err != nil {
			return err
		}
	}
	if replaced >= 0 {
		return nil
	}
	return checkRemaining(after, surveyed, maxLag)
}

// counts reports whether a replica helps to form a quorum.
func (r Replica) counts(maxLag uint64) bool {
	return r.Verdict == OK || r.Verdict == Slow && r.Lag <= maxLag
}

// checkQuorumWithout requires a healthy quorum that does not include a node, which may be -1.
func (g Group) checkQuorumWithout(id int, maxLag uint64) error {
	healthy, details := len(g.connected(func(r Replica) bool { return r.ID != id && r.counts(maxLag) })), ""
	for _, r := range g.Replicas {
		if r.ID != id && !r.counts(maxLag) {
			details += fmt.Sprintf(", node %d is %s", r.ID, r.Verdict)
		}
	}
	for _, l := range g.MissingLinks {
		details += fmt.Sprintf(", %v is missing", l)
	}
	switch {
	case healthy >= g.Quorum:
		return nil
	case id < 0:
		return advice.Refuse(repairFirst, "group %d cannot change its members: %d nodes are healthy and %d are needed%s", g.Group, healthy, g.Quorum, details)
	}
	return advice.Refuse(repairFirst+" and accept an outage until the new node runs",
		"replacing node %d would lose the quorum of group %d: %d other nodes are healthy and %d are needed%s", id, g.Group, healthy, g.Quorum, details)
}

// checkRemaining requires that the nodes that may keep replicas include a healthy quorum.
func checkRemaining(after *directory.Snapshot, surveyed []Group, maxLag uint64) error {
	unhealthy, healthy := map[int]bool{}, 0
	for _, g := range surveyed {
		for _, r := range g.Replicas {
			unhealthy[r.ID] = unhealthy[r.ID] || !r.counts(maxLag)
		}
	}
	for _, n := range after.Nodes {
		if bad, asked := unhealthy[n.ID]; n.State == directory.Active && !bad && (asked || n.DownSince == 0) {
			healthy++
		}
	}
	if need := quorum.Size(after.Head.GroupSize).Quorum(); healthy < need {
		return advice.Refuse(repairFirst, "only %d of the remaining nodes are healthy, and a quorum needs %d", healthy, need)
	}
	return nil
}
