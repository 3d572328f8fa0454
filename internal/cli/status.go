package cli

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/internal/tool/health"
)

// statusReport is what status prints with -w json.
type statusReport = health.Report

// statusRows bounds each list in the summary of several groups.
const statusRows = 16

const statusHelp = `Status asks every replica to execute two operations and to report what it sees,
compares all answers, and checks the evidence in the reports against the
members' keys. It also has the members of each group probe each other. Exit
code 4 means that a replica is not ok, that a link between two is missing, or that
the groups need an evicted node to survive the failure of a zone. A node that has
lied counts until an operator has removed, replaced or pardoned it.

A group stays correct with up to f lying replicas. "Can lose" counts the further
ones that may stop, which in a group of 6 or 9 is more than f. With several zones,
status says whether the cluster survives one's outage, and one's compromise.

Verdicts: ok; slow; silent (connected, not responding); down (no connection, or
its WAL is corrupt); lying (with evidence); repairing (fetching the state from
other replicas); diverged (its state differs from the others'); unknown (the
group as a whole does not answer, or only this host cannot reach the node).

A group that is NOT HEALTHY still serves, unless it is also marked NO QUORUM,
NOT ANSWERING or STATES DIFFER. UNKNOWN and FROM THIS HOST mean that the trouble may
be this host's or this key's. LIMITING CLIENTS means that a node has made clients
wait, or refused them, in the last 30 s. It does not affect the exit code; see
tagma doctor.

With --wait, status repeats until its exit code would be 0, says on standard
error what it waits for, and prints only the last status. It also stops at a fault
that only an operator can end, such as a convicted node. A --timeout on the
command line then limits the whole wait, though the first status always completes.
TAGMA_TIMEOUT still applies to each request, and TAGMA_WAIT is ignored.

With several groups, status prints a summary with the worst groups first. JSON
output always has every group. Replicas are named by the IDs of their nodes.

SUPPORTS is the newest protocol version of a node's binary; see tagma upgrade.`

func (a *app) statusCmd() *cobra.Command {
	var all, wait bool
	var only uint64
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show the health of each replica",
		Long:  statusHelp,
		Example: `  tagma status
  tagma status --group 3
  tagma status --wait --timeout 10m
  tagma status -w json | jq '.groups[].replicas[] | select(.verdict != "ok")'`,
		Args: args(0, 0, "no arguments"),
	}
	a.clusterFlags(cmd, client.DefaultTimeout)
	cmd.Flags().BoolVar(&all, "all", false, "list every replica of every group")
	cmd.Flags().Uint64Var(&only, "group", 0, "examine only the group with this `ID`")
	cmd.Flags().BoolVar(&wait, "wait", false, "wait until the cluster is healthy; --timeout then limits the whole wait")
	groups := func(v clusterView) ([]*directory.Group, error) {
		if !cmd.Flags().Changed("group") {
			return v.LiveGroups(), nil
		} else if v.Group(only) == nil {
			return nil, usage("see `tagma group ls`", "there is no group %d", only)
		}
		return []*directory.Group{v.Group(only)}, nil
	}
	survey := func(ctx context.Context) statusOutcome { return a.surveyStatus(ctx, groups, all) }
	cmd.RunE = func(cmd *cobra.Command, given []string) error {
		in, err := newInvocation(cmd, a.line, given)
		if err = cmp.Or(err, a.checkTimeout()); err != nil {
			return err
		}
		if wait && in.typed["wait"] != nil { // scripts set TAGMA_WAIT for the commands that change the cluster
			return a.printStatus(cmd.Context(), statusWait{survey, a.tellWait, a.waitLimit(cmd, in)}.run)
		}
		return a.printStatus(cmd.Context(), survey)
	}
	return cmd
}

func (a *app) printStatus(ctx context.Context, survey func(context.Context) statusOutcome) error {
	return a.observe(ctx, func() error {
		o := survey(ctx)
		if o.warning != "" {
			a.notice("%s", o.warning)
		}
		if o.err != nil {
			return o.err
		}
		return judged(o.report.Healthy, a.printListing(o.text, o.report))
	})
}

// surveyStatus makes connections of its own, so that no earlier survey affects the outcome.
func (a *app) surveyStatus(ctx context.Context, choose func(clusterView) ([]*directory.Group, error), all bool) (o statusOutcome) {
	survey := func(v clusterView) (statusReport, error) {
		groups, err := choose(v)
		if err != nil {
			return statusReport{}, err
		}
		s := health.SurveyOf(ctx, v.conn, v.Snapshot, groups, a.timeout)
		s.Restores, _ = health.UnfinishedRestores(ctx, v.conn, v.Snapshot, s.Groups, a.timeout) // the report shows the groups that do not answer
		for i := range s.Groups {
			s.Groups[i].Advice = a.forThisCluster(s.Groups[i].Advice)
		}
		for i := range s.Liars {
			s.Liars[i].Advice = a.forThisCluster(s.Liars[i].Advice)
		}
		s.ZoneAdvice = a.forThisCluster(s.ZoneAdvice)
		return s, nil
	}
	err := a.withConn("", func(conn *admin.Conn) error {
		view := func() (clusterView, error) { return viewOf(ctx, conn) }
		v, err := view()
		if err != nil {
			return err
		}
		if o.report, o.warning, err = surveyInStep(v, view, survey); err == nil {
			o.text = statusText(conn.Genesis(), o.report, all)
		}
		return err
	})
	o.err = err
	return o
}

// surveyInStep returns a report with a warning that agrees with it. If the nodes have begun to answer
// since the view was taken, as just after their start, it takes the view and the survey again.
func surveyInStep(v clusterView, view func() (clusterView, error), survey func(clusterView) (statusReport, error)) (_ statusReport, warning string, _ error) {
	s, err := survey(v)
	if err == nil && contradicts(s, v.warning) {
		if v, err = view(); err == nil {
			s, err = survey(v)
		}
	}
	if contradicts(s, v.warning) {
		return s, "the nodes have not confirmed the list of members in time, so it may be outdated", err
	}
	return s, v.warning, err
}

// contradicts reports whether a survey has had the answers that the warning of a view denies.
func contradicts(s statusReport, warning string) bool {
	return slices.ContainsFunc(s.Groups, func(g health.Group) bool {
		return warning == admin.WarningNoQuorum && g.Group == 0 && g.Serving() ||
			warning == admin.WarningNoAnswer && slices.ContainsFunc(g.Replicas, func(r health.Replica) bool { return !r.Absent })
	})
}

func statusText(genesis *client.Genesis, s statusReport, all bool) *listing {
	text := new(listing)
	text.line("cluster %q %s, epoch %d", genesis.Name, genesis.ID(), s.Epoch)
	text.abridged(s.Summary, "lines; use -w json")
	if all || len(s.Groups) == 1 {
		for _, g := range s.Groups {
			describeGroup(text, g, s.Nodes)
		}
	} else {
		summarizeGroups(text, s)
	}
	if len(s.Down) > 0 && !slices.ContainsFunc(s.Groups, func(g health.Group) bool { return !g.Healthy }) {
		text.line("next: every group is healthy without %s; start what is down, or drain or remove it, adding other nodes first if necessary", health.NodeList(s.Down))
	}
	text.abridged(health.DescribeMachineVersions(s.Groups), "lines; see `tagma upgrade`")
	describeLiars(text, s.Liars)
	if s.ZoneAdvice != "" && !strings.Contains(text.String(), s.ZoneAdvice) { // else it is the step for a liar
		text.line("next, to survive a zone's outage: %s", s.ZoneAdvice)
	}
	var nodes, moves, copies []string
	for _, n := range s.Nodes {
		if !n.Convicted && (n.State != directory.Active.String() || n.Down) {
			nodes = append(nodes, fmt.Sprintf("node %d at %s is %s, with replicas in %d groups", n.ID, n.Address, n.Condition(time.Now()), len(n.Groups)))
		}
	}
	for _, m := range s.Moves {
		moves = append(moves, m.String())
	}
	for _, c := range s.Copies {
		copies = append(copies, c.String())
	}
	if s.Staged != nil {
		text.line("%s", s.Staged)
	}
	for _, r := range s.Restores {
		text.line("%s; see `tagma doctor`", r)
	}
	text.abridged(nodes, "nodes; see `tagma node ls`")
	text.abridged(limitLines(s), "nodes; see `tagma doctor`")
	text.abridged(moves, "moves; see `tagma group ls`")
	text.abridged(copies, "copies; see `tagma status -w json`")
	text.abridged(s.RoomLines(), "lines; see `tagma status -w json`")
	if len(s.Groups) > 0 && len(s.Nodes) > s.Groups[0].N && len(s.Shortages) == 0 { // otherwise the planner has no choice
		text.line("planner: %s", s.Planner)
	}
	return text
}

// limitLines has a line for each node that limits its clients.
func limitLines(s statusReport) (lines []string) {
	for _, id := range slices.Sorted(maps.Keys(s.Clients)) {
		if a := s.Clients[id]; len(a.Reached) > 0 {
			lines = append(lines, fmt.Sprintf("node %d is LIMITING CLIENTS (%s); it has %d of %d connections, and %d wait",
				id, strings.Join(a.Reached, ", "), a.Connections, a.MaxConnections, a.Waiting))
		}
	}
	return lines
}

// abridged adds the first statusRows lines, and counts the rest.
func (l *listing) abridged(lines []string, rest string) {
	for _, line := range lines[:min(len(lines), statusRows)] {
		l.line("%s", line)
	}
	if len(lines) > statusRows {
		l.line("... and %d more %s", len(lines)-statusRows, rest)
	}
}

func groupState(g health.Group) string {
	switch {
	case g.State == health.GroupEmpty:
		return "empty"
	case g.Healthy && g.LimitsClients:
		return "healthy, but LIMITING CLIENTS"
	case g.Healthy:
		return "healthy"
	case g.Full(), g.RefusesKey():
		return "UNKNOWN: REFUSING THIS CLIENT"
	case g.State == health.GroupUnknown:
		return "UNKNOWN: NOT REACHABLE FROM THIS HOST"
	case g.Unconfirmed:
		return "NOT HEALTHY: NO QUORUM FROM THIS HOST"
	case g.Serving():
		return "NOT HEALTHY"
	}
	return "NOT HEALTHY: " + strings.ToUpper(g.State)
}

func primaryText(g health.Group) string {
	if g.Primary < 0 {
		return "none"
	}
	return strconv.Itoa(g.Primary)
}

// urgency puts the groups that do not serve first, and among them group 0, which the
// recovery of the others needs.
func urgency(g health.Group) int {
	switch {
	case g.Serving(), g.Healthy:
		return 0
	case g.Group != 0:
		return 1
	}
	return 2
}

func faults(g health.Group) int {
	if g.Healthy { // it may be empty, and have no replicas yet
		return 0
	}
	return len(g.Faulty())
}

func describeGroup(text *listing, g health.Group, nodes []health.Node) {
	liars := ""
	if g.CanLose > g.CanLie {
		liars = fmt.Sprintf(", of which %d may lie", g.CanLie)
	}
	text.line("group %d: %s; n %d, f %d, view %d, primary %s, stable %d, executed %d; can lose %d more%s; protocol %s",
		g.Group, groupState(g), g.N, g.F, g.View, primaryText(g), g.Stable, g.Executed, g.CanLose, liars, versionText(g.Protocol))
	text.line("REPLICA\tADDRESS\tROLE\tVERDICT\tLAG\tKEY SINCE\tSUPPORTS\tREASON")
	for _, r := range g.Replicas {
		text.line("%d\t%s\t%s\t%s\t%d\t%.10s\t%s\t%s", r.ID, r.Address, r.Role, r.Verdict, r.Lag, r.KeySince, versionText(r.Supported), r.Reason)
	}
	describeLinks(text, statusReport{Groups: []health.Group{g}, Nodes: nodes})
	if len(g.Changes) > 0 {
		text.line("under way: %s", changesText(g.Changes, g.Reason))
	}
	if g.Advice != "" {
		text.line("next: %s", g.Advice)
	}
}

func describeLinks(text *listing, s statusReport) {
	var lines []string
	for _, c := range s.Cuts() {
		lines = append(lines, c.Text)
	}
	text.abridged(lines, "links; see `tagma doctor`")
}

// summarizeGroups prints a line for each group, and one for each node with a problem.
func summarizeGroups(text *listing, s statusReport) {
	groups := slices.SortedStableFunc(slices.Values(s.Groups), func(a, b health.Group) int {
		return cmp.Or(urgency(b)-urgency(a), faults(b)-faults(a), len(b.MissingLinks)-len(a.MissingLinks), len(b.Changes)-len(a.Changes))
	})
	var rows, nodes []string
	healthy, stopped, problems := 0, 0, map[int][]health.Replica{}
	for _, g := range groups {
		var ids []int
		for _, r := range g.Replicas {
			ids = append(ids, r.ID)
		}
		for _, r := range g.Faulty() {
			if r.Verdict != health.Unknown || r.CutOff {
				problems[r.ID] = append(problems[r.ID], r)
			}
		}
		if g.Healthy {
			healthy++
		} else if g.Lost() {
			stopped++
		}
		rows = append(rows, fmt.Sprintf("%d\t%s\t%s\t%s\t%d\t%.1f%%\t%s", g.Group, groupState(g), numbers(ids), primaryText(g), g.CanLose, 100*g.Share, changesText(g.Changes, g.Reason)))
	}
	for _, id := range slices.Sorted(maps.Keys(problems)) {
		r := problems[id][max(0, slices.IndexFunc(problems[id], func(r health.Replica) bool { return r.Verdict == health.Lying }))]
		nodes = append(nodes, fmt.Sprintf("node %d at %s is %s (%d groups affected): %s", id, r.Address, r.Verdict, len(problems[id]), r.Reason))
	}
	up := ""
	if len(s.Down) > 0 {
		up = fmt.Sprintf(", of which %d answer", len(s.Nodes)-len(s.Down))
	}
	text.line("%d nodes%s; %d of %d groups are healthy", len(s.Nodes), up, healthy, len(groups))
	if stopped > 0 {
		text.line("%d of %d groups DO NOT SERVE: reads and writes of their keyspaces fail", stopped, len(groups))
	}
	text.line("GROUP\tSTATE\tNODES\tPRIMARY\tCAN LOSE\tSHARE\tCHANGE")
	text.abridged(rows, "groups; use --all or --group ID")
	text.abridged(nodes, "nodes; use --all")
	describeLinks(text, s)
	if worst := groups[0]; worst.Advice != "" {
		text.line("next, for group %d: %s", worst.Group, worst.Advice)
	}
}
