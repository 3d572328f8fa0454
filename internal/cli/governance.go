package cli

import (
	"cmp"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/internal/tool/governance"
	"github.com/tagma-db/tagma/internal/tool/recovercmd"
)

const operatorTimeout = 30 * time.Second

// commandBuilder turns the arguments of an operator command into what operators sign.
type commandBuilder func(c *governance.Change, args []string) (directory.Command, error)

// changeCmd completes cmd as an operator command.
func (a *app) changeCmd(cmd *cobra.Command, build commandBuilder) *cobra.Command {
	o := a.changeFlags(cmd)
	proposalFlags(cmd, o)
	cmd.RunE = func(cmd *cobra.Command, given []string) error {
		if err := checkProposalFlags(cmd, o); err != nil {
			return err
		}
		return a.change(cmd, *o, func(c *governance.Change) error {
			command, err := build(c, given)
			if err != nil {
				return err
			}
			return c.Execute(cmd.Context(), command)
		})
	}
	return cmd
}

func (a *app) changeFlags(cmd *cobra.Command) *governance.Options {
	o := new(governance.Options)
	a.adminFlags(cmd, operatorTimeout)
	operatorFlag(cmd, &o.Keys.Operator)
	cmd.Flags().BoolVar(&o.Wait, "wait", false, "show progress until the change is complete, however long that takes")
	return o
}

func proposalFlags(cmd *cobra.Command, o *governance.Options) {
	cmd.Flags().StringVar(&o.Propose, "propose", "", "write an unsigned proposal to this new `file`, and change nothing")
	cmd.Flags().DurationVar(&o.Expires, "expires", admin.ProposalLifetime, "with --propose, how long the proposal stays valid")
}

func checkProposalFlags(cmd *cobra.Command, o *governance.Options) error {
	if o.Expires <= 0 {
		return usage("use a duration such as 48h", "--expires %v is not positive", o.Expires)
	}
	if cmd.Flags().Changed("propose") && o.Propose == "" {
		return usage("name the file to write", "--propose is empty")
	}
	return nil
}

// changeOptions completes o with the shared flags and the output.
func (a *app) changeOptions(cmd *cobra.Command, o governance.Options) governance.Options {
	o.Keys.Dir, o.Timeout, o.OwnProgram = a.dir, a.timeout, a.machine != nil
	o.Force, _ = cmd.Flags().GetBool("force") // false where there is no such flag
	o.Faulty, _ = cmd.Flags().GetIntSlice("faulty")
	if a.format != "json" {
		o.Announce = func(text string) { _ = printLine(a.out, "%s", a.fitAdvice(text)) } // a.record has a failure
		o.Notice = func(text string) { a.notice("%s", text) }
	}
	return o
}

// change connects, runs one operator command, and prints how far it got.
func (a *app) change(cmd *cobra.Command, o governance.Options, run func(*governance.Change) error) error {
	return a.withConn(o.Keys.Operator, func(conn *admin.Conn) error {
		c, err := governance.Begin(cmd.Context(), conn, a.changeOptions(cmd, o))
		if err == nil {
			err = run(c)
		}
		if err != nil {
			return err
		}
		return a.tellChange(c)
	})
}

func (a *app) tellChange(c *governance.Change) error {
	switch c.Report.State {
	case governance.Proposed:
		return a.tell(c.Report, "%s\nwrote %s; have %d of the operators run `tagma proposal sign` on it, then run `tagma proposal submit`",
			c.Summary(), c.Report.Proposal, c.Before.Head.Threshold)
	case governance.Accepted:
		return a.tell(c.Report, "accepted; %s shows the progress", a.forThisCluster("`tagma status`"))
	}
	return a.tell(c.Report, "%s", cmp.Or(c.Report.Warning, "complete"))
}

// forcible adds --force to a command that changes members.
func forcible(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().Bool("force", false, "skip the quorum and reachability checks")
	return cmd
}

// ignoresFaulty adds --faulty to a command that can give a group up.
func ignoresFaulty(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().IntSlice("faulty", nil, recovercmd.FaultyHelp)
	return cmd
}

func operatorFlag(cmd *cobra.Command, dir *string) {
	cmd.Flags().StringVar(dir, "operator", "", "`directory` with the operator key (default: operator in --dir, or --dir itself)")
}
