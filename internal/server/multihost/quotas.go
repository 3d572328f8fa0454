package multihost

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

const (
	// urgentParts is the fraction of a quota that all groups together may add before they report early.
	urgentParts = 32
	urgentPause = 2 * second
	// missingReportWait is how long incomplete reports keep a quota reached. A large cluster
	// always has some move under way, and a group may be down.
	missingReportWait = 60 * second
	// policiesPerSecond bounds the slots that verdicts cause in the whole cluster.
	policiesPerSecond = 100
)

// wantsQuotaReport reports whether the group's last report is outdated for the sake of a quota.
func (n *Node) wantsQuotaReport(r *Replica, s *group.State) bool {
	last, groups, pause := &s.Report, len(n.dir.Groups), never
	switch {
	case len(s.Policy.Quotas) == 0 || len(s.Served()) == 0:
		return false
	case last.Basis != s.Basis():
		return true
	case r.census.report != last.Number || slices.Equal(r.census.quotas, last.Quotas):
		return false
	}
	for _, q := range s.Policy.Quotas {
		growth := r.census.quotas.Of(&q) - last.Quotas.Of(&q)
		if q.Reached && growth < 0 || max(growth, -growth) > q.Bytes/int64(urgentParts*groups) {
			pause = urgentPause
		} else if growth != 0 {
			pause = min(pause, minReportPause)
		}
	}
	return pause != never && n.clock.reached(r.courier.since+max(pause, message.Ticks(groups)*second/reportsPerSecond))
}

// quotaJudge is how a member of group 0 decides which quotas are reached. It sums the recorded
// reports outside the order, at most once a second.
type quotaJudge struct {
	summed   quotaInputs
	sums     []directory.QuotaSum // by quota
	complete bool
	nextSum  message.Ticks

	below   map[string]message.Ticks // by the pattern of a reached quota: since when its reports are below it, plus 1
	inForce []byte                   // the policy's verdict
	next    message.Ticks            // of the next verdict
}

type quotaInputs struct{ policy, directory, recordings uint64 }

// quotaVerdict returns the statement that brings the policy in line with the reports, if one is needed.
func (n *Node) quotaVerdict(s *group.State, e *group.Env) []control.Statement {
	x, quotas := &n.quotas, s.Policy.Quotas
	if len(quotas) == 0 {
		return nil
	}
	if inputs := (quotaInputs{s.Policy.Number, n.dir.Version, s.Recordings()}); inputs != x.summed && n.clock.reached(x.nextSum) {
		x.sums, x.complete = n.registrar.withLoads(n.dir.Snapshot, s, e).SumQuotas(quotas)
		x.summed, x.nextSum = inputs, n.clock.now+second
	}
	if x.summed.policy != s.Policy.Number {
		return nil
	}
	if verdict := x.decide(&n.clock, quotas, n.dir.Snapshot); verdict != nil {
		return []control.Statement{control.NewStatement(control.TopicQuotas, 0, s.Policy.Number+1, verdict)}
	}
	return nil
}

// decide returns a verdict that is due and differs from the one in force, or nil. A new policy
// restarts the recovery of a group, so no quota is released meanwhile: a client could repeat that at will.
func (x *quotaJudge) decide(c *clock, quotas directory.Quotas, dir *directory.Snapshot) []byte {
	verdict, below := quotas.Verdict(), map[string]message.Ticks{}
	if !bytes.Equal(verdict, x.inForce) {
		x.inForce, x.next = bytes.Clone(verdict), c.now+message.Ticks(len(dir.Groups))*second/policiesPerSecond
	}
	for i, q := range quotas {
		switch sum := x.sums[i]; {
		case sum.Certain >= q.Bytes:
			verdict[i] = 1
		case q.Reached && sum.Reported < q.Bytes && len(dir.Recoveries) == 0:
			below[q.Pattern] = cmp.Or(x.below[q.Pattern], c.now+1)
			if x.complete || c.reached(below[q.Pattern]+missingReportWait) {
				verdict[i] = 0
			}
		}
	}
	x.below = below
	if bytes.Equal(verdict, x.inForce) || !c.reached(x.next) {
		return nil
	}
	return verdict
}
