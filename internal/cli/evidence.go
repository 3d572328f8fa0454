package cli

import (
	"context"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/outcome"
	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/tool/health"
)

func (a *app) evidenceCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "evidence",
		Short: "List, explain, export and verify evidence of replica misbehaviour",
		Long: `Replicas record evidence when another replica violates the protocol. Signed evidence
can be exported and verified offline with the members' public keys. Witnessed
evidence is a replica's own observation, which others cannot verify.

Signed evidence convicts the node: the cluster records the proof for good, and other
nodes take over its replicas.`,
		Args: noSubcommand("run `tagma evidence ls`, `tagma evidence show ID`, `tagma evidence export DIRECTORY` or `tagma evidence verify FILE`", "evidence "),
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(a.evidenceLsCmd(), a.evidenceShowCmd(), a.evidenceExportCmd(), a.evidenceVerifyCmd())
	return cmd
}

func (a *app) evidenceLsCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "ls",
		Short: "List the evidence that the nodes hold, and the convictions",
		Long: `Ls collects evidence from all replicas and removes duplicates. It verifies signed
items locally, so a replica cannot forge one, and omits items that it cannot fetch.

STATUS is convicted for the proof of a conviction, and replaced, removed or pardoned
once operators have ended it. Any other item is proven, or else unproven: it is only
witnessed, or relies on a key that has been retired.`,
		Example: `  tagma evidence ls
  tagma evidence ls -w json | jq -r '.evidence[] | select(.class == "signed") | .id'`,
	}
	a.clusterFlags(cmd, client.DefaultTimeout)
	return a.viewCmd(cmd, func(ctx context.Context, v clusterView, _ []string) error {
		found, err := a.gather(ctx, v)
		if err != nil {
			return err
		}
		return a.printEvidence(found)
	})
}

func (a *app) evidenceShowCmd() *cobra.Command {
	var out string
	cmd := &cobra.Command{
		Use:   "show ID",
		Short: "Explain one item, or write it to a file",
		Long: `Show decodes an item's messages and explains how they violate the protocol. ID is
an ID from tagma evidence ls, or a unique prefix. With --out, the item is exported
for tagma evidence verify.`,
		Example: `  tagma evidence show 3f2a
  tagma evidence show 3f2a --out replica-2.evidence`,
		Args: args(1, 1, "an id"),
	}
	a.clusterFlags(cmd, client.DefaultTimeout)
	cmd.Flags().StringVar(&out, "out", "", "write the item to this `file`")
	return a.viewCmd(cmd, func(ctx context.Context, v clusterView, args []string) error {
		found, err := a.gather(ctx, v)
		if err != nil {
			return err
		}
		x, err := health.PickExhibit(found, strings.ToLower(args[0]))
		if err != nil {
			return err
		}
		if out != "" {
			if err := x.Save(ctx, v.conn, out); err != nil {
				return err
			}
		}
		return a.printExhibit(x, out)
	})
}

func (a *app) evidenceExportCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "export DIRECTORY",
		Short: "Save all signed evidence, with the public files that verify it",
		Long: `Export creates DIRECTORY, and writes every signed item into it, together with the
cluster's genesis and the history of its members. It writes no private key, so you
can give the directory to a third party. If there is no signed evidence, it says so
and creates nothing. DIRECTORY appears only when it is complete.

The cluster keeps the proof of a conviction for good, and shows it to operators. It
discards other items when the accused node is replaced or removed. A file whose name
ends in .unproven relies on a key that has been retired.`,
		Example: `  tagma evidence export incident-node-2 --dir shop
  tagma evidence verify incident-node-2/*.evidence --dir incident-node-2`,
		Args: args(1, 1, "a new directory"),
	}
	return a.viewCmd(cmd, func(ctx context.Context, v clusterView, args []string) error {
		found, err := a.gather(ctx, v)
		if err != nil {
			return err
		}
		none := "against any replica"
		if slices.ContainsFunc(found, func(x health.Exhibit) bool { return x.Charge.Signed() && x.Item == nil }) {
			none = "that this key may read"
			a.notice("warning: leaving out the proofs that this key could not read; that needs an operator's directory, and for convictions a quorum of group 0")
		}
		signed := slices.DeleteFunc(found, func(x health.Exhibit) bool { return !x.Exhibit.Proven() })
		if len(signed) == 0 {
			return a.tell(exportReport{1, []string{}}, "no signed evidence %s; nothing was written", none)
		}
		outcome.Watch(ctx, args[0])
		paths, err := health.SaveEvidence(ctx, v.conn, signed, args[0])
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(signed, func(x health.Exhibit) bool { return x.Proven() }) {
			return a.tell(exportReport{1, paths}, "signed items written to %s: %d; none is proven, because they rely on keys that have been retired",
				shell.Path(filepath.Clean(args[0])), len(paths))
		}
		return a.tell(exportReport{1, paths}, "signed items written to %[1]s: %[2]d; check them with: tagma evidence verify %[1]s/*.evidence --dir %[1]s",
			shell.Path(filepath.Clean(args[0])), len(paths))
	})
}

// exportReport is the JSON output of evidence export.
type exportReport struct {
	Format int      `json:"format"`
	Files  []string `json:"files"` // of the items, in the order of evidence ls
}

func (a *app) evidenceVerifyCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "verify FILE…",
		Short: "Verify exported evidence offline",
		Long: `Verify checks each file against the members' public keys in --dir without contacting
the cluster. It exits with code 0 if every file proves that the accused replica is
faulty, and with code 4 otherwise.

It needs no private key: --dir can be a directory that tagma evidence export wrote.
The proof of a conviction verifies for good, because --dir records its digest. Any
other file is not proven if --dir records that the accused key has been retired,
because whoever obtains a retired key can forge one. Verify then says whether the
signatures are valid under that key.`,
		Example: `  tagma evidence verify incident-node-2/*.evidence --dir incident-node-2
  tagma evidence verify replica-2.evidence --dir shop/client
  tagma evidence verify *.evidence -w json`,
		Args: args(1, math.MaxInt, "one or more files"),
		RunE: func(_ *cobra.Command, names []string) error {
			folder, err := files.FindClient(a.dir)
			if err != nil {
				return err
			}
			genesis, known, err := files.ReadKnown(folder)
			if err != nil {
				return err
			}
			var all []health.ExhibitText
			for _, name := range names {
				t, err := health.VerifyEvidenceFile(genesis, known, name)
				if err != nil {
					return err
				}
				all = append(all, t)
			}
			return a.printVerified(all)
		},
	}
	cmd.Flags().StringVar(&a.dir, "dir", defaultDir, "the cluster's `directory`, its client directory, or one from tagma evidence export")
	return cmd
}

// gather asks all replicas. It leaves out what nobody shows, and says so.
func (a *app) gather(ctx context.Context, v clusterView) ([]health.Exhibit, error) {
	e := health.GatherEvidence(ctx, v.conn, v.Snapshot, a.timeout)
	if e.Answered == 0 {
		return nil, advice.Refuse("see `tagma status`", "no replica answers")
	}
	if e.Answered < e.Asked {
		a.notice("warning: %d of %d replicas do not answer; they may hold more", e.Asked-e.Answered, e.Asked)
	}
	if e.Withheld > 0 {
		a.notice("warning: ignoring %d listed items that no replica could supply", e.Withheld)
	}
	return e.Items, nil
}

func (a *app) printEvidence(found []health.Exhibit) error {
	list := []health.ExhibitText{}
	for i := range found {
		list = append(list, found[i].Summary())
	}
	var text listing
	if len(list) == 0 {
		text.line("no evidence against any replica")
	} else {
		text.line("ID\tACCUSED\tKIND\tCLASS\tMESSAGE\tVIEW\tSLOT\tSEEN BY\tGROUP\tSTATUS")
	}
	for _, t := range list {
		view, slot := health.Place(t.Message, t.View, t.Seq)
		text.line("%.16s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%d\t%s", t.ID, t.Who(), t.Kind, t.Class, t.Message, view, slot, numbers(t.Seen), t.Group, t.Status())
	}
	return a.printListing(&text, map[string]any{"format": 1, "evidence": list})
}

func (a *app) printExhibit(x *health.Exhibit, out string) error {
	t := x.Explain()
	if a.format == "json" {
		return writeJSON(a.out, t)
	}
	where := "in"
	if len(t.Seen) > 0 {
		where = "held by replicas " + numbers(t.Seen) + " of"
	}
	fmt.Fprintf(a.out, "%s against replica %s, %s, %s group %d\n%s\n\n", t.Kind, t.Who(), t.Class, where, t.Group, t.ID)
	for _, f := range t.Frames {
		fmt.Fprintf(a.out, "  %s\n", f.String())
	}
	fmt.Fprintf(a.out, "\n%s\n", strings.Join(t.Why, "\n"))
	if c := t.Conviction; c != nil {
		fmt.Fprintf(a.out, "conviction %d, of %s, for the key %s: %s\n", c.ID, c.Time.Format(time.RFC3339), c.Key, strings.TrimSuffix(c.Ending+": "+c.Cause, ": "))
	}
	if out != "" {
		fmt.Fprintf(a.out, "written to %[1]s; check it with: tagma evidence verify %[1]s%s\n", shell.Path(out), a.dirFlag())
	}
	return nil
}

func (a *app) printVerified(all []health.ExhibitText) error {
	bad := false
	for _, t := range all {
		bad = bad || !t.Proven
		if a.format != "json" {
			if t.Proven {
				fmt.Fprintf(a.out, "%s: proven: replica %s is faulty: %s\n", escapeName(t.File), t.Who(), t.Kind)
			} else {
				fmt.Fprintf(a.out, "%s: NOT PROVEN: %s\n", escapeName(t.File), oneLine(t.Problem))
			}
		}
	}
	if a.format == "json" {
		return judged(!bad, writeJSON(a.out, map[string]any{"format": 1, "files": all}))
	}
	return judged(!bad, nil)
}

// describeLiars adds the lines of status on the nodes that have lied.
func describeLiars(text *listing, liars []health.Liar) {
	var lines []string
	for _, l := range liars {
		line := l.String()
		if l.Seats == 0 || !strings.Contains(text.String(), l.Advice) { // else a group has advised the same
			line += fmt.Sprintf("\nnext, for node %d: %s", l.Node, l.Advice)
		}
		lines = append(lines, line)
	}
	text.abridged(lines, "nodes; see `tagma doctor`")
}
