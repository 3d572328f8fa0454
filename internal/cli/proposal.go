package cli

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/outcome"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/internal/tool/governance"
)

// reviewTimeout is short, because a signer may have no network.
const reviewTimeout = 3 * time.Second

func (a *app) proposalCmd() *cobra.Command {
	cmd := groupCmd("proposal", "Review, sign and submit commands that need several operators")
	cmd.Long = `Every operator command writes a proposal when it is given --propose FILE. The file
holds no secret and can travel by e-mail. It is valid for one cluster and one use,
until it expires or any other operator command is submitted. It stays valid if a mail
program quotes it, rewraps it or converts it to UTF-16, and a checksum detects damage.`
	cmd.AddCommand(a.proposalShowCmd(), a.proposalSignCmd(), a.proposalSubmitCmd())
	return cmd
}

func (a *app) reviewFlags(cmd *cobra.Command) {
	a.adminFlags(cmd, reviewTimeout)
	cmd.Flags().Bool("offline", false, "do not ask the cluster; use the state last recorded in the directory")
}

func (a *app) reviewer(cmd *cobra.Command) governance.Reviewer {
	offline, _ := cmd.Flags().GetBool("offline") // reviewFlags adds it
	return governance.Reviewer{Client: a.routing.apply(client.Options{Timeout: a.timeout}), Offline: offline}
}

func (a *app) proposalShowCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "show FILE",
		Short: "Say what a proposal does and who has signed it",
		Long: `Show decodes the signed content of a proposal, and ignores any text around it. If
--dir belongs to the proposal's cluster, it also names the signers, and says what the
command does to fault tolerance and whether the proposal is outdated. If the cluster
does not answer, it uses the state last recorded in --dir.`,
		Example: "  tagma proposal show add-billing.txt",
		Args:    args(1, 1, "a proposal file"),
		RunE: func(cmd *cobra.Command, names []string) error {
			p, err := admin.ReadProposal(names...)
			if err != nil {
				return err
			}
			dir := a.keys("").ConnectionDir()
			r, err := a.reviewer(cmd).Review(cmd.Context(), p, dir)
			if err != nil {
				return err
			}
			return a.printProposal(p, r, dir)
		},
	}
	a.reviewFlags(cmd)
	return cmd
}

var standingText = map[string]string{
	governance.Current:   "current: no command was submitted since it was written",
	governance.Outdated:  "OUTDATED: a command was submitted after it was written",
	governance.Submitted: "ALREADY SUBMITTED",
	governance.Unchecked: "not confirmed by the cluster",
}

// printProposal takes the names of the cluster and the signers from dir, if it has them.
func (a *app) printProposal(p *directory.Proposal, r governance.Review, dir string) error {
	s, names, needed := admin.Summarize(p, time.Now()), map[string]string{}, ""
	if g, known, err := files.ReadKnown(dir); err == nil && g.ID() == p.Cluster {
		names[s.Cluster], needed = fmt.Sprintf(" (%s)", g.Name), fmt.Sprintf("; %d needed, as last recorded in %s", known.Head.Threshold, dir)
		for _, x := range s.Signatures {
			names[x.Key] = " (not a known operator)"
		}
		for _, o := range known.Head.Operators {
			names[o.Key.String()] = fmt.Sprintf(" (operator %q)", o.Name)
		}
	}
	expiry := s.Expires
	if s.Expired {
		expiry += " (EXPIRED)"
	}
	var text listing
	text.line("%s\n\nproposal\t%s\ncluster\t%s%s\nexpires\t%s\nstanding\t%s", strings.Join(slices.Concat(s.Command, r.FaultTolerance.EffectLines(), r.FaultTolerance.WarningLines()), "\n"),
		s.ID, s.Cluster, names[s.Cluster], expiry, standingText[r.Standing])
	valid := 0
	for _, x := range s.Signatures {
		if x.Valid {
			valid++
			text.line("signed by\t%s%s", x.Key, names[x.Key])
		} else {
			text.line("INVALID\ta wrong or repeated signature under the key %s", x.Key)
		}
	}
	text.line("signatures\t%d%s", valid, needed)
	return a.printListing(&text, struct {
		admin.ProposalSummary
		governance.Review
	}{s, r})
}

func (a *app) proposalSignCmd() *cobra.Command {
	var operator string
	cmd := &cobra.Command{
		Use:   "sign FILE",
		Short: "Add an operator's signature to a proposal",
		Long: `Sign adds the signature to FILE, and prints what was signed and what it does to fault
tolerance. Read that first with tagma proposal show. Sign refuses a proposal that it
knows to be outdated, or to restore a revoked client key.
It also works if the cluster does not answer.

With a key in an SSH agent, it first prints the proposal, and then asks the agent once.
It asks the cluster only if --dir is a client's directory, beside --operator.`,
		Example: "  tagma proposal sign add-billing.txt --dir acme/operator",
		Args:    args(1, 1, "a proposal file"),
		RunE: func(cmd *cobra.Command, names []string) error {
			p, err := admin.ReadProposal(names[0])
			if err != nil {
				return err
			}
			reviewer, dir := a.reviewer(cmd), a.keys(operator).OperatorDir()
			reviewer.Show = func(r governance.Review) error {
				defer a.notice("\nasking the SSH agent to sign this proposal")
				return (&app{out: a.err, format: a.format}).printProposal(p, r, dir)
			}
			r, err := reviewer.Sign(cmd.Context(), p, a.keys(operator))
			if err == nil {
				outcome.Watch(cmd.Context(), names[0])
				err = files.ReplaceFile(names[0], admin.ProposalText(p), 0o644)
			}
			if err != nil {
				return err
			}
			if files.UsesAgent(dir) && a.format != "json" { // it was shown already
				return printLine(a.out, "added the signature to %s", names[0])
			}
			return a.printProposal(p, r, dir)
		},
	}
	a.reviewFlags(cmd)
	operatorFlag(cmd, &operator)
	return cmd
}

func (a *app) proposalSubmitCmd() *cobra.Command {
	cmd := forcible(&cobra.Command{
		Use:   "submit FILE...",
		Short: "Have the cluster execute a signed proposal",
		Long: `Submit checks the proposal against the cluster's current state and executes it.
If the operators signed separate copies, name them all. Any operator or client may submit.

The signatures must come from different keys that belong to operators at that moment. One
that is wrong, repeated or from anybody else makes the whole file invalid. If the check
fails, nothing is sent and the proposal stays valid. Once it has reached the cluster, it
is used up, even if the cluster then refuses the change.`,
		Example: "  tagma proposal submit add-billing.txt --dir acme/operator\n  tagma proposal submit drain-*.txt --wait",
		Args:    args(1, directory.MaxPrincipals, "a proposal file, or several copies of one"),
	})
	o := a.changeFlags(ignoresFaulty(cmd))
	cmd.RunE = func(cmd *cobra.Command, names []string) error {
		p, err := admin.ReadProposal(names...)
		if err != nil {
			return err
		}
		if x, ok := p.Command.(*directory.SetAddresses); ok {
			a.locate(cmd, x.Nodes)
		}
		return a.change(cmd, *o, func(c *governance.Change) error { return c.Submit(cmd.Context(), p) })
	}
	return cmd
}
