package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/tool/admin"
)

func (a *app) proposalCmd() *cobra.Command {
	cmd := groupCmd("proposal", "Review, sign and submit commands that need several operators")
	cmd.Long = `Every operator command writes a proposal when it is given --propose FILE. The file
holds no secret and can travel by e-mail. It is valid for one cluster and one use,
until it expires or any other operator command is submitted.`
	cmd.AddCommand(a.proposalShowCmd(), a.proposalSignCmd(), a.proposalSubmitCmd())
	return cmd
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
			dir := a.connectionDir("")
			r, err := a.reviewProposal(cmd, p, dir)
			if err != nil {
				return err
			}
			return a.printProposal(p, r, dir)
		},
	}
	a.reviewFlags(cmd)
	return cmd
}

// printProposal takes the names of the cluster and the signers from dir, if it has them.
func (a *app) printProposal(p *directory.Proposal, r review, dir string) error {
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
	text.line("%s\n\nproposal\t%s\ncluster\t%s%s\nexpires\t%s\nstanding\t%s", strings.Join(slices.Concat(s.Command, effectLines(r.FaultTolerance), warningLines(r.FaultTolerance)), "\n"),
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
		review
	}{s, r})
}

func (a *app) proposalSignCmd() *cobra.Command {
	var operator string
	cmd := &cobra.Command{
		Use:   "sign FILE",
		Short: "Add an operator's signature to a proposal",
		Long: `Sign adds the signature to FILE, and prints what was signed and what it does to fault
tolerance. Read that first with tagma proposal show. Sign refuses a proposal that it
knows to be outdated. It also works if the cluster does not answer.`,
		Example: "  tagma proposal sign add-billing.txt --dir acme/operator",
		Args:    args(1, 1, "a proposal file"),
		RunE:    func(cmd *cobra.Command, names []string) error { return a.signProposal(cmd, names[0], operator) },
	}
	a.reviewFlags(cmd)
	operatorFlag(cmd, &operator)
	return cmd
}

func (a *app) signProposal(cmd *cobra.Command, path, operator string) error {
	p, err := admin.ReadProposal(path)
	if err != nil {
		return err
	}
	signer, err := a.operatorSigner(nil, operator) // an offline directory may not know that its key was added
	if err != nil {
		return err
	}
	dir := a.operatorDir(operator)
	g, known, err := files.ReadKnown(dir)
	if err != nil {
		return advice.Refuse("install the cluster's genesis with `tagma adopt`", "%v", err)
	}
	switch use := keyUse(dir, known, signer.Public()); {
	case g.ID() != p.Cluster:
		return advice.Refuse("sign with an operator of that cluster", "the proposal is for cluster %s, and %s belongs to cluster %s", p.Cluster, dir, g.ID())
	case use.Role != directory.OperatorKey || use.Retired:
		return advice.Refuse("name the operator directory with --operator", "the key in %s is not an operator key of this cluster", dir)
	case time.Now().UnixMilli() > p.Expires:
		return advice.Refuse("propose it again", "the proposal has expired")
	}
	r, err := a.reviewProposal(cmd, p, dir)
	switch {
	case err != nil:
		return err
	case r.Standing == proposalSubmitted:
		return advice.Refuse("", "the proposal was already submitted, and needs no more signatures")
	case r.Standing == proposalOutdated:
		return advice.Refuse("propose it again", "the proposal is outdated: a command was submitted after it was written")
	}
	p.Sign(signer)
	if err := files.ReplaceFile(path, admin.ProposalText(p), 0o644); err != nil {
		return err
	}
	return a.printProposal(p, r, dir)
}

func (a *app) proposalSubmitCmd() *cobra.Command {
	cmd := forcible(&cobra.Command{
		Use:   "submit FILE...",
		Short: "Have the cluster execute a signed proposal",
		Long: `Submit checks the proposal against the cluster's current state and executes it.
If the operators signed separate copies, name them all.`,
		Example: "  tagma proposal submit add-billing.txt --dir acme/operator\n  tagma proposal submit drain-*.txt --wait",
		Args:    args(1, directory.MaxPrincipals, "a proposal file, or several copies of one"),
	})
	c := a.newChange(cmd)
	cmd.RunE = func(cmd *cobra.Command, names []string) error {
		p, err := admin.ReadProposal(names...)
		if err != nil {
			return err
		}
		return c.connect(cmd, func(ctx context.Context, legacy error) error {
			if legacy != nil {
				return legacy
			}
			if err := p.Check(c.conn.Genesis().ID(), c.before.Head, time.Now().UnixMilli(), auth.Ed25519{}); err != nil {
				return err
			}
			return c.submit(ctx, p)
		})
	}
	return cmd
}
