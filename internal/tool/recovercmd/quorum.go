package recovercmd

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/outcome"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/server/multihost/salvage"
	"github.com/tagma-db/tagma/internal/tool/founding"
	"github.com/tagma-db/tagma/internal/tool/governance"
	"github.com/tagma-db/tagma/internal/tool/health"
	"github.com/tagma-db/tagma/node"
)

// NewCluster is what `recover quorum` or `restore` was told.
type NewCluster struct {
	From     []string
	Dir      string
	Operator string
	Members  []string
	yes      bool
	empty    bool
	faulty   []int
	stateOf  []int
	compare  bool
	Bump     BumpFlags
	given    []string // the flags of `recover quorum`, which the command after a dry run repeats

	rehearsal, acceptOperators, acceptDamage bool
	spareKeys, migrate, newOperator          bool
	organisations, pardoned                  []string
	eligible, ineligible                     []string

	Propose          string
	Parts, Proposals []string

	Notes []string // about the result, for the JSON output
}

// ApprovalHelp explains the flags of ApprovalFlags.
const ApprovalHelp = `Operators, threshold, settings and clients are those of the recovered state. Applications
keep their keys, and follow to the new cluster unless it is made with --rehearsal.
With --spare-keys, each client also gets a second key in a new directory, which
tagma client ls shows as NAME:spare.
A node at an old address keeps that host's zone, organisation and restrictions.
A host that is convicted of lying is left out.
If the threshold is above 1, add --propose FILE, have the operators run tagma proposal
sign, and repeat the command with --proposal FILE. With --part, the new nodes are made
with tagma keygen node, and each owner names its own with --proposal FILE --dir NODE-DIR.`

// ApprovalFlags adds the flags that both commands have.
func (r *NewCluster) ApprovalFlags(cmd *cobra.Command) {
	r.Bump.Register(cmd)
	f := cmd.Flags()
	f.BoolVar(&r.rehearsal, "rehearsal", false, "make a cluster to which no client of the old one follows, for a test or a copy")
	f.BoolVar(&r.spareKeys, "spare-keys", false, "give each client a second key with the same rights, for applications that have lost their directories")
	f.Bool("no-spare-keys", false, "has no effect, because it is the default")
	f.Lookup("no-spare-keys").Hidden = true
	f.BoolVar(&r.acceptOperators, "accept-operators", false, "let a removed operator or a lower threshold return")
	f.StringArrayVar(&r.organisations, "organisation", nil, "`HOST[:PORT]=NAME` gives a new node of --node its organisation; may be repeated")
	f.StringArrayVar(&r.eligible, "eligible", nil, "`HOST[:PORT]` of an old node that was kept out of group 0, and may now join it; may be repeated")
	f.StringArrayVar(&r.ineligible, "ineligible", nil, "`HOST[:PORT]` of a new node that may not join group 0; may be repeated")
	f.StringArrayVar(&r.pardoned, "pardon", nil, "`HOST[:PORT]` of a convicted node that you have repaired or reinstalled, and that may hold data again; may be repeated")
	f.StringVar(&r.Propose, "propose", "", "write the new cluster's unsigned proposal to this new `file`")
	f.StringArrayVar(&r.Parts, "part", nil, "with --propose, the `file` with a new node's public part; repeat for each")
	f.StringArrayVar(&r.Proposals, "proposal", nil, "install the cluster of this signed proposal `file` in --dir; repeat for separately signed copies")
}

// Describe says what becomes of the keys, the users, the placement and the revisions in a new cluster.
func (r *NewCluster) Describe(s *node.Salvaged) []string {
	notes := append([]string{}, slices.Concat(s.MigrationNotes, s.AccessNotes, s.PlacementNotes, s.TableNotes, r.exposureWarnings(s))...)
	if text := DescribeBump(s.Bump); text != "" {
		notes = append(notes, text)
	}
	return notes
}

// TellSuccessor reports the step that was taken towards a new cluster.
func (p *Program) TellSuccessor(r *NewCluster, s *node.Salvaged) error {
	if s.Created == nil {
		impact, err := governance.RebuildImpact(r.Propose, r.Operator, s.Genesis)
		if err != nil {
			return err
		}
		lines := append(slices.Concat(impact.EffectLines(), impact.WarningLines()), "wrote "+r.Propose)
		return p.Tell(governance.Report{Format: 1, State: governance.Proposed, Command: "Found a new cluster.", Proposal: r.Propose, Notes: r.Notes, FaultTolerance: impact},
			"%s; have %d of the operators run `tagma proposal sign` on it, then repeat this command with --proposal %s", strings.Join(lines, "\n"), s.Threshold, shell.Word(r.Propose))
	}
	text, err := founding.DescribeSuccessor(r.Dir, s)
	if err != nil {
		return err
	}
	isElsewhere := func(n client.GenesisNode) bool { return !slices.Contains(s.Installed, founding.NodeDir(n.ID)) }
	if slices.ContainsFunc(s.Created.Nodes, isElsewhere) { // each owner installs its own node
		for _, name := range s.Installed {
			text += "installed in " + filepath.Join(r.Dir, name) + "\n"
		}
		return p.Tell(p.ReportCluster(r.Dir, s.Created), "%sstart the nodes; %s", text, founding.DescribeSuccession(s))
	}
	if err := p.say(strings.TrimSuffix(text, "\n")); err != nil {
		return err
	}
	if err := p.TellCluster(r.Dir, s.Created); err != nil {
		return err
	}
	steps, err := p.startSteps(r.Dir, s)
	if err != nil {
		return err
	}
	if r.newOperator {
		return p.say(describeNewOperator(r.Dir) + "\n" + steps)
	}
	return p.say(founding.DescribeSuccession(s) + "\n" + steps)
}

func (p *Program) quorumCmd() *cobra.Command {
	var r NewCluster
	cmd := &cobra.Command{
		Use:   "quorum --from NODE-DIR ... [--dir NEW --yes]",
		Short: "Build a new cluster from the surviving nodes after loss of quorum",
		Long: `Build a new cluster from the surviving data directories after permanent loss of
quorum. Without --yes, only report the recoverable state and what may be lost.
Stop all nodes first and give every surviving directory; none is changed. Without
--rehearsal, it refuses while a node of the old cluster answers at its address.

The new cluster in --dir keeps all keyspaces, revisions and sessions. It has a new
identity and new node keys, so it refuses the old nodes. Creating it needs
the operator directory from tagma init. It is for the loss of group 0, in a cluster
of any size; tagma recover repairs other groups within the running cluster.

If some data is damaged at every replica of a group, give all nodes' directories and
--accept-damage. The command then lists what is lost, and keeps everything else.

If tagma status says that the replicas' states differ, --compare shows the first row in
which two stopped nodes differ. --state-of builds the cluster from one node's state.

` + BumpHelp + `

` + ApprovalHelp + `

It needs the program which runs the nodes.`,
		Example: `  tagma recover quorum --from shop/node-1 --from shop/node-3   # dry run
  tagma recover quorum --from shop/node-1 --from shop/node-3 --dir shop2 --yes`,
		Args: noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			r.given = GivenFlags(cmd, "operator", "dir", "yes", "propose") // afterDryRun adds those
			return p.recoverQuorum(cmd.Context(), &r)
		},
	}
	r.sourceFlags(cmd, "`directory` of a surviving node; repeat for each")
	f := cmd.Flags()
	f.BoolVar(&r.empty, "accept-empty", false, "give up the keyspaces of which no survivor has a copy")
	f.BoolVar(&r.acceptDamage, "accept-damage", false, "give up the keys that are damaged in every store, list them, and keep the rest")
	f.BoolVar(&r.compare, "compare", false, "only print the first row in which the two nodes of --from differ, for each group")
	f.IntSliceVar(&r.stateOf, "state-of", nil, "comma-separated node `IDs`; a group whose states differ continues from the first that is its member")
	f.BoolVar(&r.yes, "yes", false, "make the new cluster; without --rehearsal, the old one must never run again")
	r.ApprovalFlags(cmd)
	return cmd
}

// sourceFlags adds the flags that `recover quorum` and `migrate` have, and `restore` has not.
func (r *NewCluster) sourceFlags(cmd *cobra.Command, fromHelp string) {
	f := cmd.Flags()
	f.StringArrayVar(&r.From, "from", nil, fromHelp)
	f.StringVar(&r.Dir, "dir", "", "`directory` to create for the new cluster")
	f.StringVar(&r.Operator, "operator", "", "`directory` with the operator key (default: operator beside the first --from)")
	f.StringArrayVar(&r.Members, "node", nil, "`HOST[:PORT][@ZONE]` of a new node; repeat for each (default: the old addresses)")
	f.IntSliceVar(&r.faulty, "faulty", nil, FaultyHelp)
}

func (p *Program) recoverQuorum(ctx context.Context, r *NewCluster) error {
	if len(r.From) == 0 {
		return advice.Usage("give the directory of each surviving node with --from", "--from is missing")
	}
	if r.compare {
		return p.compare(ctx, r)
	}
	if r.Operator == "" && !r.newOperator {
		r.Operator = filepath.Join(filepath.Dir(filepath.Clean(r.From[0])), "operator")
	}
	to := node.NewCluster{Dir: r.Dir, Operator: r.Operator, DryRun: true, Rehearsal: r.rehearsal}
	if r.creates() {
		var err error
		if to, err = r.Target(ctx); err != nil {
			return err
		}
	} else if err := r.nameNodes(&to); err != nil {
		return err
	}
	to.AcceptEmpty, to.AcceptDamage, to.Faulty, to.StateOf = r.empty, r.acceptDamage, r.faulty, r.stateOf
	if to.Migrate, to.NewOperator = r.migrate, r.newOperator; r.migrate {
		to.Progress = func(step string) { p.Notice("%s", step) }
	}
	s, err := node.RecoverContext(ctx, p.Machine, r.From, to)
	if err != nil {
		return founding.AsUsage(err)
	}
	r.Notes = append(r.Describe(s), slices.Concat(emptyLogWarnings(s), r.leftOutWarnings(s))...) // never null in JSON
	for _, note := range r.Notes {
		p.Notice("%s", note)
	}
	return p.tellRecovery(r, s, s.Created)
}

// creates reports whether `recover quorum` is more than a dry run.
func (r *NewCluster) creates() bool {
	return r.yes || r.Propose != "" || len(r.Parts)+len(r.Proposals) > 0
}

// Target is the new cluster that the flags describe. It enters its files in the command's record.
func (r *NewCluster) Target(ctx context.Context) (to node.NewCluster, err error) {
	to = node.NewCluster{Dir: r.Dir, Operator: r.Operator, Rehearsal: r.rehearsal, SpareKeys: r.spareKeys, AcceptOperators: r.acceptOperators,
		Propose: r.Propose, Parts: r.Parts, Proposals: r.Proposals}
	if to.Revisions, err = r.Bump.Revisions(); err != nil {
		return to, err
	}
	if len(r.Parts) > 0 {
		to.Dir = ""
	} else if r.Dir == "" {
		return to, advice.Usage("name the directory to create with --dir", "--dir is missing")
	}
	if err := r.nameNodes(&to); err != nil {
		return to, err
	}
	outcome.Watch(ctx, to.Dir, to.Propose)
	if len(to.Proposals) > 0 {
		watchIdentities(ctx, to.Dir)
	}
	return to, nil
}

// watchIdentities watches the directories with keys, in which a signed proposal is installed.
func watchIdentities(ctx context.Context, parent string) {
	keys, _ := fs.Glob(os.DirFS(parent), "*/"+client.KeyFile) // the pattern is valid
	inAgents, _ := fs.Glob(os.DirFS(parent), "*/"+files.AgentKeyFile)
	for _, key := range slices.Concat(keys, inAgents, []string{client.KeyFile}) {
		dir := filepath.Join(parent, filepath.Dir(key))
		outcome.Watch(ctx, dir, filepath.Join(dir, "seeds"), filepath.Join(dir, "groups"))
	}
}

// survivorEntry is a folder in `recover quorum -w json`.
type survivorEntry struct {
	Folder   string `json:"folder"`
	Node     int    `json:"node"`
	Epoch    uint64 `json:"epoch"`
	Executed uint64 `json:"executed"`
	Known    uint64 `json:"known"`

	Convicted bool `json:"convicted,omitempty"`
}

func (p *Program) tellRecovery(r *NewCluster, s *node.Salvaged, made *client.Genesis) error {
	list := make([]survivorEntry, len(s.Survivors))
	for i, x := range s.Survivors {
		list[i] = survivorEntry{x.Dir, x.Node, x.Epoch, uint64(x.Executed), uint64(x.Known), x.Convicted}
	}
	lost := s.Genesis.ID()
	if p.JSON() {
		answer := map[string]any{"format": 1, "lost_cluster": hex.EncodeToString(lost[:]), "survivors": list, "slot": uint64(s.State.Seq),
			"root": hex.EncodeToString(s.State.Root[:]), "time_ms": s.State.Time, "complete": s.Complete(), "made": made != nil, "threshold": s.Threshold,
			"lossy_groups": append([]uint64{}, s.Lossy...), "unproven_groups": append([]uint64{}, s.Unproven...), "notes": r.Notes}
		if r.migrate {
			answer["previous_cluster"], answer["previous_protocol"] = answer["lost_cluster"], s.Protocol()
			delete(answer, "lost_cluster")
		}
		if s.PartialTransactions {
			answer["partial_transactions"], answer["keyspaces_at_risk"], answer["in_doubt"] = true, append([]string{}, s.AtRisk...), doubtsOf(s)
		}
		if len(s.LostItems) > 0 {
			answer["lost_items"] = s.LostItems
		}
		if len(s.Chosen) > 0 {
			answer["chosen_states"] = s.Chosen
		}
		if r.acceptDamage {
			answer["lost_data"] = lostEntries(s.LostData)
		}
		if r.Propose != "" {
			answer["proposal"] = r.Propose
		}
		if made != nil {
			id := made.ID()
			answer["dir"], answer["cluster"], answer["protocol"] = r.Dir, hex.EncodeToString(id[:]), made.Protocol
		}
		return p.Tell(answer, "")
	}
	var text strings.Builder
	w := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	_, _ = fmt.Fprintln(w, "DIRECTORY\tNODE\tEPOCH\tEXECUTED\tKNOWN")
	for _, x := range list {
		_, _ = fmt.Fprintf(w, "%s\t%d\t%d\t%d\t%d\n", x.Folder, x.Node, x.Epoch, x.Executed, x.Known)
	}
	_ = w.Flush() // a Builder does not fail
	subject := "the latest recoverable state"
	if len(s.Groups) > 1 {
		subject = fmt.Sprintf("%d groups own keyspaces; the latest recoverable state of group 0", len(s.Groups))
	}
	if err := p.Tell(nil, "%s%s is at slot %d (%s), from %s and the other nodes' certificates",
		&text, subject, s.State.Seq, time.UnixMilli(s.State.Time).UTC().Format(time.RFC3339), s.Newest.Dir); err != nil {
		return err
	}
	rehearsal := r.rehearsal || made != nil && made.Recovered.Rehearsal // a signed proposal needs no flag
	if err := cmp.Or(p.tellLoss(s, rehearsal), p.tellLostData(s), p.tellDoubts(s)); err != nil {
		return err
	}
	if r.Propose != "" {
		return p.TellSuccessor(r, s)
	}
	if made == nil {
		if r.migrate && !r.newOperator && len(s.Genesis.Operators) == 0 { // nobody could sign the new cluster
			r.given, r.Operator = append(r.given, "--new-operator"), ""
		}
		return p.say(p.afterDryRun(r, s.Threshold))
	}
	if !rehearsal {
		if err := p.say("never start the old nodes again"); err != nil {
			return err
		}
	}
	return p.TellSuccessor(r, s)
}

// tellLoss says loudly which acknowledged writes may be lost.
func (p *Program) tellLoss(s *node.Salvaged, rehearsal bool) error {
	if known := s.Known(); known > s.State.Seq {
		p.Notice("WARNING: these nodes saw slots up to %d but cannot recover those above %d: writes acknowledged there are LOST", known, s.State.Seq)
	}
	for _, x := range s.Survivors {
		if x.Convicted {
			p.Notice("node %d is convicted of lying, so only signed data in %s is used, and its log does not count", x.Node, x.Dir)
		}
	}
	p.tellChoices(s)
	for _, sentence := range s.LostItems {
		p.Notice("WARNING: %s", sentence)
	}
	if len(s.LostItems) > 0 && len(s.LostData) == 0 {
		p.Notice("--accept-damage keeps the rest of such a state, and lists what it lacks")
	}
	if s.Over {
		p.Notice("WARNING: the members changed after slot %d, and none of these nodes has a state from the new ones: writes that they acknowledged are LOST; give their directories", s.State.Seq)
	}
	if len(s.Lossy) > 0 {
		p.Notice("WARNING: too few logs of groups %v are here to rule out that their last acknowledged writes are LOST; give the directories of their other members", s.Lossy)
	}
	if len(s.Unproven) > 0 {
		p.Notice("%s", UnprovenWarning(s.Unproven))
	}
	if given, enough := s.Intact(), salvage.LogsNeeded(quorum.Size(len(s.Members.Nodes))); given < enough {
		p.Notice("WARNING: these directories have intact logs of only %d of the %d members, so the last acknowledged writes may be LOST; with %d intact logs none would be", given, len(s.Members.Nodes), enough)
	} else if s.Complete() && rehearsal {
		return p.say("it has every write that was acknowledged before the first of these nodes was stopped, unless one of the nodes was faulty")
	} else if s.Complete() {
		return p.say("every acknowledged write is in it, unless one of the nodes was faulty while it ran")
	}
	return nil
}

// UnprovenWarning says that the recovered state of some groups may be false.
func UnprovenWarning(groups []uint64) string {
	return fmt.Sprintf("WARNING: no certificate covers the state of groups %v, or only one that retired node keys could have forged, and too few directories confirm it: "+
		"if one of these nodes was faulty, it may hold values that no client wrote; give the directories of other members, or use a backup", groups)
}

func doubtsOf(s *node.Salvaged) *health.Doubts {
	return &health.Doubts{Transactions: append([]control.OpenTransaction{}, s.InDoubt...), Unlisted: []uint64{}}
}

// tellDoubts says what a loss does to transactions.
func (p *Program) tellDoubts(s *node.Salvaged) error {
	if !s.PartialTransactions {
		return nil
	}
	known := "keyspaces that no survivor knows"
	if len(s.AtRisk) > 0 {
		known = describeHoldings(health.Holdings{Keyspaces: s.AtRisk})
	}
	p.Notice("WARNING: writes may be lost in %s, so %s", known, health.HalfTransactions)
	return p.say(doubtsOf(s).String())
}

func noArguments(cmd *cobra.Command, given []string) error {
	if len(given) > 0 {
		return advice.Usage(fmt.Sprintf("see `%s --help`", cmd.CommandPath()), "%s takes no arguments, not %d arguments", cmd.CommandPath(), len(given))
	}
	return nil
}
