package recovercmd

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/internal/tool/founding"
	"github.com/tagma-db/tagma/internal/tool/governance"
	"github.com/tagma-db/tagma/internal/tool/health"
)

const operatorTimeout = 30 * time.Second

const repairHelp = `Recover finds the groups that have lost their quorum, names the keyspaces and tables
that they hold, says what can be lost, and prints a plan and the next command.
Without --yes or --propose it changes nothing. Keep the surviving nodes running.

With --yes, one proposal stops all those groups for good. New members fetch the
survivors' data, rebuild the groups and serve them under new IDs, whatever the state
machine. The nodes do that by themselves, so the command can be interrupted and repeated.
If the threshold is above 1, use --propose, tagma proposal sign and tagma proposal submit.

Name a node with --destroyed only if its key can never be used again; otherwise two groups
could serve the same keyspaces. If group 0 is lost, continue with tagma recover quorum.`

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
		present := r.askPresence(ctx, s)
		switch root := s.Group(0).Seats; {
		case ctx.Err() != nil:
			return admin.Interrupted(ctx)
		case len(present.Of(root)) < root.Size().Quorum():
			return r.rootLost(ctx, s, present)
		case warning != "":
			return advice.Refuse("see `tagma status`, and try again", "a quorum of group 0 runs, but does not answer")
		}
		return r.repairGroups(ctx, s, present)
	})
}

func (r *repair) acts() bool { return r.yes || r.options.Propose != "" }

// askPresence also probes group 0, because nodes of the first release answer nothing else.
func (r *repair) askPresence(ctx context.Context, s *directory.Snapshot) health.Presence {
	timeout := health.PresenceTimeout(r.options.Timeout)
	present, root := health.AskPresence(ctx, r.conn, s, timeout), r.conn.Group(0)
	if seats := s.Group(0).Seats; s.Version == 0 && len(present.Of(seats)) < seats.Size().Quorum() {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		members := root.Config().Members
		for seat, probe := range root.Probe(ctx) {
			if probe.Report != nil && seat < len(members) {
				present[members[seat]] = true
			}
		}
	}
	return present
}

// tell ends the command with a state.
func (r *repair) tell(state, format string, args ...any) error {
	r.report.State = state
	return r.Tell(r.report, format, args...)
}

func (r *repair) holdings(ctx context.Context, s *directory.Snapshot, groups []*directory.Group) []health.Holdings {
	return health.EachGroup(groups, func(g *directory.Group) health.Holdings {
		asking, cancel := context.WithTimeout(ctx, health.PresenceTimeout(r.options.Timeout))
		defer cancel()
		return health.HeldBy(asking, r.conn, s, g)
	})
}

func (r *repair) repairGroups(ctx context.Context, s *directory.Snapshot, present health.Presence) error {
	broken := slices.DeleteFunc(s.LiveGroups()[1:], func(g *directory.Group) bool {
		return !present.Broken(ctx, r.conn, g, health.PresenceTimeout(r.options.Timeout))
	})
	if len(broken) > directory.MaxRecovered {
		r.Notice("this plan has the first %d of %d broken groups; repeat the command for the others", directory.MaxRecovered, len(broken))
		broken = broken[:directory.MaxRecovered]
	}
	if len(broken) == 0 && (!r.yes || !s.Recovering()) {
		return r.tell("healthy", "every group has its quorum, and none needs a recovery; `tagma status` shows single nodes that have failed")
	}
	p, err := (&planner{directory: s, present: present, given: r.given, without: r.without}).plan(broken)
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
	case !protocol.Has(s.Protocol(), protocol.OnlineRecovery) && len(broken) > 0:
		return r.byHand(p.groups[0], broken[0], p.needs.Destroyed)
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
	return words
}

// nextRepair returns the command line that carries out a plan.
func (r *repair) nextRepair(s *directory.Snapshot, p *plan) string {
	words := append([]string{r.Name, "recover"}, r.sharedFlags()...)
	if r.options.Propose == "" && !slices.ContainsFunc(p.groups, func(g groupPlan) bool { return !g.UnderWay }) {
		return commandLine(append(words, "--yes")...)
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
		return commandLine(append(words, "--propose", cmp.Or(r.options.Propose, "recover.txt"))...)
	}
	return commandLine(append(words, "--yes")...)
}

// carryOut submits or proposes what is not under way yet, and with --yes waits for all.
func (r *repair) carryOut(ctx context.Context, p *plan, change *directory.Recover, next string) error {
	if err := p.consent(r.given, next); err != nil {
		return err
	}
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
		r.report.Next = commandLine(slices.Concat([]string{"tagma", "proposal", "submit", r.options.Propose, "--wait"}, r.sharedFlags())...)
		return r.tell(governance.Proposed, "%s\nwrote %s; have %d of the operators run `tagma proposal sign` on it, then run:\n  %s",
			c.Summary(), r.options.Propose, c.Before.Head.Threshold, r.report.Next)
	case len(change.Groups) < len(p.groups) || len(p.groups) == 0:
		if err := c.Follow(ctx, p.command(func(groupPlan) bool { return true })); err != nil {
			return err
		}
	}
	if len(p.needs.Destroyed) == 0 {
		return r.tell(governance.Complete, "complete: the new groups serve")
	}
	return r.tell(governance.Complete, "complete: the new groups serve; next, give %s new keys with `tagma node replace`, or use `tagma node remove`", nodeList(p.needs.Destroyed))
}

// byHand names the commands for a cluster whose protocol version lets no node rebuild a group.
func (r *repair) byHand(x groupPlan, g *directory.Group, destroyed []int) error {
	rebuild := []string{"tagma", "recover", "group", fmt.Sprint(x.Group)}
	for _, id := range x.Survivors {
		rebuild = append(rebuild, "--from", filepath.Join(r.options.Keys.Dir, founding.NodeDir(id)))
	}
	if len(destroyed) > 0 {
		rebuild = append(rebuild, "--destroyed", commas(destroyed))
	}
	lines := []string{commandLine(slices.Concat(rebuild, []string{"--wait"}, r.sharedFlags())...)}
	if !g.Condemned() {
		lines = slices.Insert(lines, 0, commandLine(append([]string{"tagma", "recover", "condemn", fmt.Sprint(x.Group)}, r.sharedFlags()...)...))
	}
	const cause = "the cluster has not been upgraded, so its nodes cannot rebuild a group by themselves"
	if r.report.Next = strings.Join(lines, " && "); r.acts() {
		return advice.Refuse(fmt.Sprintf("if the missing nodes are gone for good, run `%s`, and likewise for each other group", r.report.Next), cause)
	}
	return r.tell("planned", "%s. If the missing nodes are gone for good, run this, and likewise for each other group:\n  %s", cause, strings.Join(lines, "\n  "))
}

// rootLost names the command that rebuilds the whole cluster.
func (r *repair) rootLost(ctx context.Context, s *directory.Snapshot, present health.Presence) error {
	keys, root := r.options.Keys, s.Group(0)
	home := filepath.Clean(keys.Dir)
	if files.Exists(home, client.KeyFile) { // that of one identity
		home = filepath.Dir(home)
	}
	words, left := []string{r.Name, "recover", "quorum"}, []int{}
	for _, n := range s.Nodes {
		dir := filepath.Join(home, founding.NodeDir(n.ID))
		if len(n.Groups) > 0 && !slices.Contains(r.given.Destroyed, n.ID) && !slices.Contains(r.without, n.ID) && (present[n.Key] || files.Exists(dir, files.FormatFile)) {
			words, left = append(words, "--from", dir), append(left, n.ID)
		}
	}
	if len(left) == 0 {
		words = append(words, "--from", "NODE-DIR")
	}
	if home == "." || filepath.Base(home) == ".." {
		home = filepath.Join(home, "cluster")
	}
	words = append(words, "--operator", keys.OperatorDir(), "--dir", home+"-recovered", "--yes")
	if s.Head.Threshold > 1 {
		words = append(words[:len(words)-1], "--propose", cmp.Or(r.options.Propose, "recover.txt"))
	}
	answering := present.Of(root.Seats)
	x := groupPlan{Share: float64(root.Ranges.Size()) / directory.Space, Nodes: root.Seats.Nodes, Missing: without(root.Seats.Nodes, answering),
		Survivors: without(root.Seats.Nodes, without(root.Seats.Nodes, left)), Members: []int{}, Holds: r.holdings(ctx, s, []*directory.Group{root})[0]}
	x.Loss = lossOf(root, x.Survivors)
	r.report.Groups, r.report.Next = []groupPlan{x}, commandLine(words...)
	cause := fmt.Sprintf("group 0, which keeps the directory, has lost its quorum: %d of its %d members answer, and %d are needed", len(answering), len(x.Nodes), root.Seats.Size().Quorum())
	if r.acts() {
		return advice.Refuse(fmt.Sprintf("start %s if you can; otherwise stop all nodes, bring their directories here, and run `%s`", nodeList(x.Missing), r.report.Next), "%s", cause)
	}
	return r.tell("root_lost", "%s\n  %-9s %s\n  %-9s %s\n  %-9s %s\n"+
		"Start the missing nodes if you can. Otherwise the whole cluster is rebuilt: stop all nodes, bring every surviving\nnode's directory to this host, and run this; without its last flag it only says what can be lost:\n  %s",
		cause, "missing", nodeList(x.Missing), "holds", describeHoldings(x.Holds), "can lose", lossText[x.Loss], r.report.Next)
}
