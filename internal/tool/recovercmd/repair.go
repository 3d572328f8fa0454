package recovercmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/internal/tool/governance"
	"github.com/tagma-db/tagma/internal/tool/health"
)

const operatorTimeout = 30 * time.Second

const repairHelp = `Recover finds the groups that have lost their quorum, names the keyspaces and tables
that they hold, says what can be lost, and prints a plan and the next command.
Without --yes or --propose it changes nothing. Keep the surviving nodes running.
A node counts as lost only if it answers neither this host nor the other nodes.

With --yes, one proposal stops all those groups for good. New members fetch the
survivors' data, rebuild the groups and serve them under new IDs, whatever the state
machine. The nodes do that by themselves, so the command can be interrupted and repeated.
If the threshold is above 1, use --propose, tagma proposal sign and tagma proposal submit.

Name a node with --destroyed only if its key can never be used again; otherwise two groups
could serve the same keyspaces. If group 0 is lost, continue with tagma recover quorum.`

// FaultyHelp describes the flag --faulty.
const FaultyHelp = "comma-separated `IDs` of lying nodes that a recovery counts as down although they answer; at most f of any group"

// repair is one run of `tagma recover`.
type repair struct {
	*Program
	cmd     *cobra.Command
	options governance.Options
	given   directory.Concessions
	without []int
	yes     bool

	conn   *admin.Conn
	report repairReport
}

// repairReport is the JSON output.
type repairReport struct {
	Format   int                `json:"format"`
	State    string             `json:"state"` // healthy, planned, proposed, complete, or root_lost for group 0
	Groups   []groupPlan        `json:"groups"`
	Next     string             `json:"next,omitempty"` // a command line
	Proposal *governance.Report `json:"proposal,omitempty"`

	Unreachable []int `json:"unreachable,omitempty"` // nodes that are up, but answer only through others
	Remaining   int   `json:"remaining,omitempty"`   // broken groups that need another command
}

// Command returns `recover`, with its subcommand `quorum`.
func Command(p *Program) *cobra.Command {
	r := &repair{Program: p}
	r.cmd = &cobra.Command{
		Use:   "recover [--destroyed IDS --yes]",
		Short: "Find and repair the groups that have lost their quorum for good",
		Long:  repairHelp,
		Example: `  tagma recover                              # what is broken, and the plan
  tagma recover --destroyed 4,5 --yes
  tagma recover --destroyed 4,5 --propose recover.txt`,
		Args: func(cmd *cobra.Command, given []string) error {
			if len(given) > 0 {
				return advice.Usage(fmt.Sprintf("see `%s --help`", cmd.CommandPath()), "unknown command %q", "recover "+given[0])
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, _ []string) error { return r.run(cmd.Context()) },
	}
	p.ClusterFlags(r.cmd, operatorTimeout)
	f := r.cmd.Flags()
	f.StringVar(&r.options.Keys.Operator, "operator", "", "`directory` with the operator key (default: operator in --dir, or --dir itself)")
	f.IntSliceVar(&r.given.Destroyed, "destroyed", nil, "comma-separated `IDs` of nodes whose keys are gone for good")
	f.IntSliceVar(&r.without, "without", nil, "comma-separated `IDs` of running nodes that are to supply no data and get no seat, such as one that stalls the recovery")
	f.IntSliceVar(&r.options.Faulty, "faulty", nil, FaultyHelp)
	f.BoolVar(&r.given.AcceptLoss, "accept-loss", false, "continue even if acknowledged writes may be lost")
	f.BoolVar(&r.given.AcceptEmpty, "accept-empty", false, "give up the keyspaces of which there is no copy at all")
	f.BoolVar(&r.yes, "yes", false, "carry out the plan, and wait until the new groups serve")
	f.StringVar(&r.options.Propose, "propose", "", "write the plan as an unsigned proposal to this new `file`, and change nothing")
	f.DurationVar(&r.options.Expires, "expires", admin.ProposalLifetime, "with --propose, how long the proposal stays valid")
	r.cmd.AddCommand(p.quorumCmd())
	return r.cmd
}

func (r *repair) run(ctx context.Context) error {
	f, o := r.cmd.Flags(), &r.options
	o.Keys.Dir, _ = f.GetString("dir") // ClusterFlags has added both
	o.Timeout, _ = f.GetDuration("timeout")
	o.Announce = func(text string) { _ = r.say(text) } // the command's record has a failure
	o.Wait, o.Notice = true, func(text string) { r.Notice("%s", text) }
	switch {
	case o.Expires <= 0:
		return advice.Usage("use a duration such as 48h", "--expires %v is not positive", o.Expires)
	case f.Changed("propose") && o.Propose == "":
		return advice.Usage("name the file to write", "--propose is empty")
	}
	return r.Connect(o.Keys.Operator, func(conn *admin.Conn) error {
		r.conn, r.report = conn, repairReport{Format: 1, Groups: []groupPlan{}}
		s, warning, err := conn.View(ctx)
		if err != nil {
			return err
		}
		for _, id := range slices.Concat(r.given.Destroyed, r.without) {
			if s.Node(id) == nil {
				return advice.Usage("see `tagma node ls`", "there is no node %d", id)
			}
		}
		a, err := health.Preview{Before: s, Conn: conn, Timeout: o.Timeout, Faulty: o.Faulty}.AskAttendance(ctx, r.given.Destroyed)
		r.report.Unreachable = a.Unreachable
		switch {
		case err != nil:
			return err
		case a.LacksQuorum(s.Group(0).Seats) && (warning != "" || len(o.Faulty) == 0): // a faulty node may still vote there
			return r.rootLost(ctx, s, a)
		case warning != "":
			return advice.Refuse("see `tagma status`, and try again; behind a firewall, name a node with --via", "a quorum of group 0 runs, but does not answer%s", a.CutOff())
		}
		return r.repairGroups(ctx, s, a)
	})
}

func (r *repair) acts() bool { return r.yes || r.options.Propose != "" }

// tell ends the command with a state.
func (r *repair) tell(state, format string, args ...any) error {
	r.report.State = state
	return r.Tell(r.report, format, args...)
}

func (r *repair) holdings(ctx context.Context, s *directory.Snapshot, groups []*directory.Group) []health.Holdings {
	return health.EachGroup(groups, func(g *directory.Group) health.Holdings {
		asking, cancel := sshagent.WithTimeout(ctx, health.PresenceTimeout(r.options.Timeout))
		defer cancel()
		return health.HeldBy(asking, r.conn, s, g)
	})
}

// lacking asks the new members of the groups that are being rebuilt whether they have stopped at a loss.
func (r *repair) lacking(ctx context.Context, s *directory.Snapshot, groups []*directory.Group) map[uint64]directory.Concessions {
	groups = slices.DeleteFunc(slices.Clone(groups), func(g *directory.Group) bool { return s.Recovery(g.ID) == nil })
	all := map[uint64]directory.Concessions{}
	for i, lacks := range health.EachGroup(groups, func(g *directory.Group) directory.Concessions { return r.conn.Lacking(ctx, s, s.Recovery(g.ID)) }) {
		all[groups[i].ID] = lacks
	}
	return all
}

// checkPremises refuses a command line that the running nodes contradict.
func (r *repair) checkPremises(s *directory.Snapshot, a health.Attendance, broken []*directory.Group) error {
	const next = "take it out of --destroyed" + health.OrFaulty
	switch up := a.NotDestroyed(s, broken, r.given.Destroyed); {
	case len(up) > 0 && slices.Contains(a.Unreachable, up[0]):
		return advice.Refuse(next, "node %d is up, so it is not destroyed%s", up[0], a.CutOff())
	case len(up) > 0:
		return advice.Usage(next, "node %d answers, so it is not destroyed", up[0])
	case len(broken) > 0:
		return a.CheckWitnesses(s)
	}
	return nil
}

func (r *repair) repairGroups(ctx context.Context, s *directory.Snapshot, a health.Attendance) error {
	all := slices.DeleteFunc(s.LiveGroups()[1:], func(g *directory.Group) bool {
		return !a.Broken(ctx, r.conn, g, health.PresenceTimeout(r.options.Timeout))
	})
	planning := &planner{directory: s, present: a.Presence, given: r.given, without: r.without}
	broken := planning.together(all)
	if err := r.checkPremises(s, a, broken); err != nil {
		return err
	}
	r.report.Remaining = len(all) - len(broken)
	if r.report.Remaining > 0 {
		r.Notice("this plan has %d of %d broken groups; afterwards, run `%s` for the others", len(broken), len(all), r.nextPlan())
	}
	if len(broken) == 0 && (!r.yes || !s.Recovering()) {
		return r.tell("healthy", "every group has its quorum, and none needs a recovery%s; `tagma status` shows single nodes that have failed", a.CutOff())
	}
	planning.lacking = r.lacking(ctx, s, broken)
	p, err := planning.plan(broken)
	if err != nil {
		return err
	}
	for i, h := range r.holdings(ctx, s, broken) {
		p.groups[i].Holds = h
	}
	if err := admin.Interrupted(ctx); err != nil {
		return err
	}
	if r.report.Groups = append(r.report.Groups, p.groups...); len(broken) > 0 {
		if err := r.say(p.text()); err != nil {
			return err
		}
	}
	change, next := p.command(func(g groupPlan) bool { return !g.UnderWay }), r.nextRepair(s, p)
	if !r.acts() {
		r.report.Next = next
	}
	switch {
	case r.acts():
		return r.carryOut(ctx, p, change, next)
	case len(change.Groups) == 0:
		return r.tell("planned", "the nodes are rebuilding these groups; to wait for that, run:\n  %s", next)
	case len(p.undeclared) > 0:
		return r.tell("planned", "nothing was changed. Start %s if you can. If their keys can never be used again, run:\n  %s", nodeList(p.undeclared), next)
	}
	return r.tell("planned", "nothing was changed; to carry out this plan, run:\n  %s", next)
}

// sharedFlags returns those flags of this command line that every next one needs too.
func (r *repair) sharedFlags() (words []string) {
	for _, name := range []string{"dir", "operator", "via"} {
		if f := r.cmd.Flags().Lookup(name); f != nil && f.Changed {
			words = append(words, "--"+name, f.Value.String())
		}
	}
	return append(words, r.faultyFlag()...)
}

func (r *repair) faultyFlag() []string {
	if len(r.options.Faulty) == 0 {
		return nil
	}
	return []string{"--faulty", commas(r.options.Faulty)}
}

// nextPlan returns the command line that only prints a plan.
func (r *repair) nextPlan() string {
	return shell.Line(append([]string{r.Name, "recover"}, r.sharedFlags()...)...)
}

// nextRepair returns the command line that carries out a plan.
func (r *repair) nextRepair(s *directory.Snapshot, p *plan) string {
	words := append([]string{r.Name, "recover"}, r.sharedFlags()...)
	if r.options.Propose == "" && !slices.ContainsFunc(p.groups, func(g groupPlan) bool { return !g.UnderWay }) {
		return shell.Line(append(words, "--yes")...)
	}
	if len(p.needs.Destroyed) > 0 {
		words = append(words, "--destroyed", commas(p.needs.Destroyed))
	}
	if len(r.without) > 0 {
		words = append(words, "--without", commas(r.without))
	}
	if p.needs.AcceptEmpty {
		words = append(words, "--accept-empty")
	}
	if p.needs.AcceptLoss {
		words = append(words, "--accept-loss")
	}
	if r.options.Propose != "" || s.Head.Threshold > 1 {
		return shell.Line(append(words, "--propose", cmp.Or(r.options.Propose, "recover.txt"))...)
	}
	return shell.Line(append(words, "--yes")...)
}

// carryOut submits or proposes what is not under way yet, and with --yes waits for all.
func (r *repair) carryOut(ctx context.Context, p *plan, change *directory.Recover, next string) error {
	if err := p.consent(r.given, next); err != nil {
		return err
	}
	r.options.Force = true // this run has just made the checks, and each waits for the lost nodes
	c, err := governance.Begin(ctx, r.conn, r.options)
	if err != nil {
		return err
	}
	if len(change.Groups) > 0 {
		if err := c.Execute(ctx, change); err != nil {
			return err
		}
		r.report.Proposal = &c.Report
	}
	switch {
	case c.Proposes() && len(change.Groups) == 0:
		return advice.Refuse("wait for it with --yes, which then needs no signature", "the recovery is under way, and there is nothing to propose")
	case c.Proposes():
		r.report.Next = shell.Line(slices.Concat([]string{"tagma", "proposal", "submit", r.options.Propose, "--wait"}, r.sharedFlags())...)
		return r.tell(governance.Proposed, "%s\nwrote %s; have %d of the operators run `tagma proposal sign` on it, then run:\n  %s",
			c.Summary(), r.options.Propose, c.Before.Head.Threshold, r.report.Next)
	case len(change.Groups) < len(p.groups) || len(p.groups) == 0:
		if err := c.Follow(ctx, p.command(func(groupPlan) bool { return true })); err != nil {
			return err
		}
	}
	if r.report.Remaining > 0 {
		r.report.Next = r.nextPlan()
		return r.tell(governance.Complete, "the new groups serve, but others are still broken; next, run:\n  %s", r.report.Next)
	}
	if len(p.unreplaced) == 0 {
		return r.tell(governance.Complete, "complete: the new groups serve")
	}
	return r.tell(governance.Complete, "complete: the new groups serve; next, give %s new keys with `tagma node replace`, or use `tagma node remove`", nodeList(p.unreplaced))
}
