package main

import (
	"encoding/hex"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/tool/founding"
	"github.com/tagma-db/tagma/internal/tool/governance"
	"github.com/tagma-db/tagma/node"
	"github.com/tagma-db/tagma/quorum"
)

func (a *app) recoverCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "recover",
		Short: "Recover from the permanent loss of more than f nodes",
		Args:  args(0, 0, "a command: quorum, condemn or group"),
		RunE:  func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(a.recoverQuorumCmd(), a.recoverCondemnCmd(), a.recoverGroupCmd())
	return cmd
}

// recovery is what `recover quorum` was told.
type recovery struct {
	from     []string
	dir      string
	operator string
	members  []string
	yes      bool
	bump     bumpFlags

	rehearsal bool

	propose          string
	parts, proposals []string
}

// approvalHelp explains the flags of approvalFlags.
const approvalHelp = `Operators, threshold, settings and clients are those of the recovered state. Applications
keep their keys, and follow to the new cluster unless it is made with --rehearsal.
If the threshold is above 1, add --propose FILE, have the operators run tagma proposal
sign, and repeat the command with --proposal FILE. With --part, the new nodes are made
with tagma keygen node, and each owner names its own with --proposal FILE --dir NODE-DIR.`

func (r *recovery) approvalFlags(cmd *cobra.Command) {
	r.bump.register(cmd)
	f := cmd.Flags()
	f.BoolVar(&r.rehearsal, "rehearsal", false, "make a cluster to which no client of the old one follows, for a test or a copy")
	f.StringVar(&r.propose, "propose", "", "write the new cluster's unsigned proposal to this new `file`")
	f.StringArrayVar(&r.parts, "part", nil, "with --propose, the `file` with a new node's public part; repeat for each")
	f.StringArrayVar(&r.proposals, "proposal", nil, "install the cluster of this signed proposal `file` in --dir; repeat for separately signed copies")
}

// noteBump says what has become of the revisions in a new cluster.
func (a *app) noteBump(s *node.Salvaged) {
	if text := describeBump(s.Bump); text != "" {
		if a.notice("%s", text); s.Created != nil && s.Protocol() < protocol.V3 && !s.Bump.Compact {
			a.notice("%s", unreportedGap)
		}
	}
}

// tellSuccessor reports the step that was taken towards a new cluster.
func (a *app) tellSuccessor(r *recovery, s *node.Salvaged) error {
	switch g := s.Created; {
	case g == nil:
		impact, err := governance.RebuildImpact(r.propose, r.operator, s.Genesis)
		if err != nil {
			return err
		}
		lines := append(slices.Concat(impact.EffectLines(), impact.WarningLines()), "wrote "+r.propose)
		return a.tell(governance.Report{Format: 1, State: governance.Proposed, Command: "Found a new cluster.", Proposal: r.propose, FaultTolerance: impact},
			"%s; have %d of the operators run `tagma proposal sign` on it, then repeat this command with --proposal %s", strings.Join(lines, "\n"), s.Threshold, r.propose)
	case len(r.proposals) == 0 && len(g.Identities) <= s.KeptKeys: // only the second key of each client needs a name
		if err := a.tellCluster(r.dir, g); err != nil || a.format == "json" {
			return err
		}
		return printLine(a.out, "%s", founding.DescribeSuccession(s))
	}
	text, err := founding.Describe(s.Created)
	if err != nil {
		return err
	}
	for _, name := range s.Installed {
		text += "installed in " + filepath.Join(r.dir, name) + "\n"
	}
	return a.tell(reportInit(r.dir, s.Created), "%sstart the nodes; %s", text, founding.DescribeSuccession(s))
}

func (a *app) recoverQuorumCmd() *cobra.Command {
	var r recovery
	cmd := &cobra.Command{
		Use:   "quorum --from NODE-DIR ... [--dir NEW --yes]",
		Short: "Build a new cluster from the surviving nodes after loss of quorum",
		Long: `Build a new cluster from the surviving data directories after permanent loss of
quorum. Without --yes, only report the recoverable state and what may be lost.
Stop all nodes first and give every surviving directory; none is changed.

The new cluster in --dir keeps all keyspaces, revisions and sessions. It has a new
identity and new node keys, so it refuses the old nodes. Creating it needs
the operator directory from tagma init. It is for a cluster of one group; otherwise
see tagma recover group.

` + bumpHelp + `

` + approvalHelp + `

For a cluster with a custom state machine, call node.Recover from its program.`,
		Example: `  tagma recover quorum --from shop/node-1 --from shop/node-3                       # dry run
  tagma recover quorum --from shop/node-1 --from shop/node-3 --dir shop2 --yes     # create the cluster`,
		Args: args(0, 0, "no arguments"),
		RunE: func(*cobra.Command, []string) error { return a.recoverQuorum(&r) },
	}
	f := cmd.Flags()
	f.StringArrayVar(&r.from, "from", nil, "`directory` of a surviving node; repeat for each")
	f.StringVar(&r.dir, "dir", "", "`directory` to create for the new cluster")
	f.StringVar(&r.operator, "operator", "", "`directory` with the operator key (default: operator beside the first --from)")
	f.StringArrayVar(&r.members, "node", nil, "`HOST[:PORT][@ZONE]` of a new node; repeat for each (default: the old addresses)")
	f.BoolVar(&r.yes, "yes", false, "make the new cluster; the old one must never run again")
	r.approvalFlags(cmd)
	return cmd
}

func (a *app) recoverQuorum(r *recovery) error {
	if len(r.from) == 0 {
		return usage("give the directory of each surviving node with --from", "--from is missing")
	}
	if r.operator == "" {
		r.operator = filepath.Join(filepath.Dir(filepath.Clean(r.from[0])), "operator")
	}
	to := node.NewCluster{Dir: r.dir, DryRun: true}
	if r.yes || r.propose != "" || len(r.parts)+len(r.proposals) > 0 {
		var err error
		if to, err = r.target(); err != nil {
			return err
		}
	}
	s, err := node.Recover(nil, r.from, to)
	if err != nil {
		return founding.AsUsage(err)
	}
	a.noteBump(s)
	return a.tellRecovery(r, s, s.Created)
}

// target is the new cluster that the flags describe.
func (r *recovery) target() (to node.NewCluster, err error) {
	to = node.NewCluster{Dir: r.dir, Operator: r.operator, Rehearsal: r.rehearsal, Propose: r.propose, Parts: r.parts, Proposals: r.proposals}
	if to.Revisions, err = r.bump.revisions(); err != nil {
		return to, err
	}
	if len(r.parts) > 0 {
		to.Dir = ""
	} else if r.dir == "" {
		return to, usage("name the directory to create with --dir", "--dir is missing")
	}
	if len(r.members) > 0 {
		g, err := founding.Plan("", false, r.members)
		if err != nil {
			return to, err
		}
		to.Nodes = g.Nodes
	}
	return to, nil
}

// survivorEntry is a folder in `recover quorum -w json`.
type survivorEntry struct {
	Folder   string `json:"folder"`
	Node     int    `json:"node"`
	Epoch    uint64 `json:"epoch"`
	Executed uint64 `json:"executed"`
	Known    uint64 `json:"known"`
}

func (a *app) tellRecovery(r *recovery, s *node.Salvaged, made *client.Genesis) error {
	list := make([]survivorEntry, len(s.Survivors))
	for i, x := range s.Survivors {
		list[i] = survivorEntry{x.Dir, x.Node, x.Epoch, uint64(x.Executed), uint64(x.Known)}
	}
	n := quorum.Size(len(s.Members.Nodes))
	enough := int(n) - n.Quorum() + 1 // any so many share a node with every quorum
	lost := s.Genesis.ID()
	if a.format == "json" {
		answer := map[string]any{"format": 1, "lost_cluster": hex.EncodeToString(lost[:]), "survivors": list, "slot": uint64(s.State.Seq),
			"root": hex.EncodeToString(s.State.Root[:]), "time_ms": s.State.Time, "complete": s.Complete(), "made": made != nil, "threshold": s.Threshold}
		if r.propose != "" {
			answer["proposal"] = r.propose
		}
		if made != nil {
			id := made.ID()
			answer["dir"], answer["cluster"] = r.dir, hex.EncodeToString(id[:])
		}
		return writeJSON(a.out, answer)
	}
	w := tabwriter.NewWriter(a.out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "DIRECTORY\tNODE\tEPOCH\tEXECUTED\tKNOWN")
	for _, x := range list {
		fmt.Fprintf(w, "%s\t%d\t%d\t%d\t%d\n", x.Folder, x.Node, x.Epoch, x.Executed, x.Known)
	}
	if err := w.Flush(); err != nil {
		return err
	}
	fmt.Fprintf(a.out, "the latest recoverable state is at slot %d (%s), from %s and the other nodes' certificates\n",
		s.State.Seq, time.UnixMilli(s.State.Time).UTC().Format(time.RFC3339), s.Newest.Dir)
	a.tellLoss(s, s.Intact(), enough)
	if r.propose != "" {
		return a.tellSuccessor(r, s)
	}
	if made == nil {
		flag := "--yes"
		if s.Threshold > 1 {
			flag = "--propose FILE"
		}
		return printLine(a.out, "dry run; to create a cluster from this state, add --dir NEW %s", flag)
	}
	fmt.Fprintln(a.out, "never start the old nodes again")
	return a.tellSuccessor(r, s)
}

// tellLoss says loudly which acknowledged writes may be lost.
func (a *app) tellLoss(s *node.Salvaged, given, enough int) {
	if known := s.Known(); known > s.State.Seq {
		fmt.Fprintf(a.err, "WARNING: these nodes saw slots up to %d but cannot recover those above %d: writes acknowledged there are LOST\n", known, s.State.Seq)
	}
	if s.Over {
		fmt.Fprintf(a.err, "WARNING: the members changed after slot %d, and none of these nodes knows the new ones: writes that they acknowledged are LOST; give their directories\n", s.State.Seq)
	}
	if given < enough {
		fmt.Fprintf(a.err, "WARNING: %d of %d nodes may lack the last writes that the others acknowledged: these are LOST; with %d directories none would be\n", given, len(s.Members.Nodes), enough)
	} else if s.Complete() {
		fmt.Fprintln(a.out, "every acknowledged write is in it, unless one of the nodes was faulty while it ran")
	}
}
