package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node/internal/datadir"
	"github.com/tagma-db/tagma/node/internal/scratch"
	"github.com/tagma-db/tagma/node/internal/workcopy"
)

// NewCluster describes the cluster that Recover or Restore creates. It has a new
// identity and new node keys, so it refuses the old cluster's nodes. Its operators,
// threshold, settings and clients are those of the recovered state.
type NewCluster struct {
	// Dir is the directory to create, laid out as by CreateCluster. Working
	// copies are kept next to it, or next to the source in a dry run without Dir.
	Dir string
	// DryRun only checks and reports the state.
	DryRun bool
	// ListContents also reports the state's keyspaces and tables, which reads it once more.
	ListContents bool
	// Operator is the directory with an operator key of the old cluster. Keys whose
	// revocation it has recorded stay out, even if the state is older. Except with Propose
	// or Proposals, Recover also checks the survivors against its membership history.
	Operator string
	// Rehearsal makes a cluster to which no client follows. Except with Parts, it admits only new client keys.
	Rehearsal bool
	// SpareKeys gives each client a second key with the same rights, in a directory of its own.
	SpareKeys bool
	// Nodes gives the address of each new node. Nil keeps the old ones. A node at an old address keeps that
	// host's restrictions, and its zone and organisation unless it has others.
	Nodes []client.GenesisNode
	// Ineligible lists the addresses of further new nodes that may not join group 0.
	Ineligible []string
	// Eligible lists the addresses of old hosts that were kept out of group 0, and may now join it.
	Eligible []string
	// Pardoned lists the addresses of convicted hosts that may be nodes of the new cluster.
	Pardoned []string
	// Revisions says how far they jump. With Proposals, it must be what it was with Propose.
	Revisions Revisions

	// Migrate makes Recover accept the directories of a whole cluster, and refuse a state that may lack a write.
	Migrate bool
	// NewOperator makes a migration replace the operators by one new key. No client follows to that cluster.
	NewOperator bool
	// Progress, unless it is nil, is told of each step of Recover as it begins.
	Progress func(step string)

	// Anchor, unless it is nil, makes Restore refuse a backup that was not taken after it.
	Anchor *client.TrustAnchor
	// Identities are the files with the age keys for an encrypted backup.
	Identities []string

	// AcceptEmpty lets Recover give up the keyspaces of which no survivor has a copy.
	AcceptEmpty bool
	// AcceptDamage lets Recover give up what is damaged in every store, and keep the rest.
	AcceptDamage bool
	// StateOf lists nodes by ID. Recover continues a group whose states differ from the first one that is its member.
	StateOf []int
	// AcceptOperators lets one operator bring back a removed operator or a lower threshold.
	// A proposal warns of that instead.
	AcceptOperators bool
	// Faulty lists old nodes that may still run during Recover, at most f of any group.
	Faulty []int

	// Propose names a proposal file to create, for `tagma proposal sign`. It is required if
	// the threshold is above 1. Dir then gets only the new keys, and Operator need not exist.
	Propose string
	// Parts are the public parts of the new nodes, for Propose. No key is generated then,
	// Dir is not created, and clients keep their keys.
	Parts []string
	// Proposals are the signed copies of that file. The genesis and the state are installed
	// in Dir, which is the one from Propose or a node's from `tagma keygen`.
	Proposals []string
}

// stepReporter is NewCluster.Progress, which may be nil.
type stepReporter func(step string)

func (r stepReporter) report(format string, args ...any) {
	if r != nil {
		r(fmt.Sprintf(format, args...))
	}
}

// Recover builds a new cluster from survivors that are too few to continue the old one, or with
// to.Migrate from those of a cluster that nodes no longer serve.
func Recover(ctx context.Context, m machine.Machine, survivors []string, to NewCluster) (*workcopy.Salvaged, error) {
	if len(survivors) == 0 {
		return nil, errNoSurvivors
	}
	if err := to.checkMigration(); err != nil {
		return nil, err
	}
	operator := to.Operator
	if to.Propose != "" || len(to.Proposals) > 0 { // hosts without that directory must arrive at the same state
		operator = ""
	}
	return WriteCluster(ctx, func(work string) (*workcopy.State, error) {
		s, err := survivorsOf(ctx, m, survivors, operator, to)(work)
		if err != nil {
			return nil, err
		}
		if to.Migrate {
			return s, requireMigratable(ctx, s, to)
		}
		intact, n := s.Result().Intact(), quorum.Size(len(s.Members.Nodes))
		startable := files.Served(s.Genesis, s.Directory)
		switch hasQuorum := startable && intact >= n.Quorum() && !s.Over && !s.OnlyDamaged && len(s.Chosen) == 0; {
		case len(to.StateOf) > 0 && len(s.Chosen) == 0:
			return nil, advice.Refuse("leave out --state-of", "these directories show no group whose states differ")
		case hasQuorum && rehearses(to):
			return nil, advice.Refuse("copy the cluster from a backup with `tagma restore --rehearsal`, or give fewer directories than a quorum",
				"these are %d of group 0's %d members, so there is no loss of quorum to rehearse", intact, n)
		case hasQuorum && len(s.Directory.LiveGroups()) > 1:
			return nil, advice.Refuse("start them, and run `tagma recover` for the other groups",
				"%d of group 0's %d members survive, which is a quorum: no new cluster is needed", intact, n)
		case hasQuorum:
			return nil, advice.Refuse("start them, and replace the others with `tagma node replace`",
				"%d of %d nodes survive, which is a quorum: the cluster needs no recovery", intact, n)
		case len(s.Empty) > 0 && len(s.LostItems) > 0 && !to.AcceptEmpty && !to.AcceptDamage:
			return nil, advice.Refuse("give the directories of more of their members, or "+acceptDamage,
				"none of these nodes has a copy of all that groups %v own%s", s.Empty, because(s.LostItems))
		case len(s.Empty) > 0 && !to.AcceptEmpty && rehearses(to):
			return nil, advice.Refuse("give copies of their members too, all taken while no data moves between groups, or rehearse without those keyspaces with --accept-empty",
				"none of these nodes has a copy of all that groups %v own%s", s.Empty, because(s.LostItems))
		case len(s.Empty) > 0 && !to.AcceptEmpty:
			return nil, advice.Refuse("give the directories of their members, or give those keyspaces up with --accept-empty and restore them from a backup afterwards",
				"none of these nodes has a copy of all that groups %v own%s", s.Empty, because(s.LostItems))
		case !rehearses(to):
			return s, requireStopped(ctx, s, to)
		}
		return s, nil
	}, survivors[0], to)
}

// WriteCluster takes the step towards a new cluster that to asks for. The working copies
// are kept next to to.Dir, or without one next to the path near.
func WriteCluster(ctx context.Context, from workcopy.Source, near string, to NewCluster) (*workcopy.Salvaged, error) {
	scratch.RemoveAbandoned(filepath.Dir(filepath.Clean(near))) // a killed dry run has worked there, and not next to to.Dir
	w := &clusterWriter{to: to, steps: to.Progress}
	err := scratch.With(cmp.Or(to.Dir, near), func(work string) (err error) {
		if w.state.State, err = from(work); err != nil {
			return err
		}
		if w.result = w.state.Result(); to.ListContents {
			if w.result.Contents, err = w.state.Contents(ctx); err != nil {
				return err
			}
		}
		if err := interrupted(ctx); err != nil {
			return err
		}
		return w.create(ctx)
	})
	if err != nil {
		return nil, err
	}
	return w.result, nil
}

// interrupted returns an error once ctx has ended. It is called between the steps that copy or replay a store.
func interrupted(ctx context.Context) error {
	if ctx.Err() == nil {
		return nil
	}
	return advice.Wrap(ctx.Err(), "repeat the command", "interrupted; nothing was created")
}

// clusterWriter is one run of WriteCluster.
type clusterWriter struct {
	to     NewCluster
	steps  stepReporter
	state  firstState
	result *workcopy.Salvaged // describes the state before its revisions were bumped
}

// firstState is a State from which a new cluster starts.
type firstState struct {
	*workcopy.State
	records files.Records // of what has happened to its keys since
}

// prepare makes the changes to the state that depend on no option.
func (w *clusterWriter) prepare(ctx context.Context) error {
	s := w.state
	w.steps.report("preparing the state for protocol version %d", s.servedProtocol())
	if err := w.editTables(ctx); err != nil {
		return err
	}
	if err := s.raiseProtocol(ctx); err != nil {
		return err
	}
	if err := w.cancelRestores(ctx); err != nil {
		return err
	}
	if err := s.alignMachineVersions(ctx); err != nil {
		return err
	}
	if err := s.restartLeases(ctx); err != nil {
		return err
	}
	return s.endLogins(ctx)
}

func (w *clusterWriter) create(ctx context.Context) (err error) {
	w.result.AccessNotes = w.state.userNotes()
	if w.to.Migrate {
		w.result.MigrationNotes = w.migrationNotes()
	}
	if w.to.NewOperator {
		w.result.Threshold = 1
	}
	if !w.to.DryRun && len(w.to.Proposals) == 0 {
		if w.state.records, err = w.state.readRecords(w.to.Operator); err != nil {
			return err
		}
	}
	switch to := w.to; {
	case to.DryRun:
		w.previewLayout()
		return nil
	case len(to.Proposals) > 0 && (to.Propose != "" || len(to.Parts)+len(to.Nodes)+len(to.Eligible)+len(to.Ineligible)+len(to.Pardoned) > 0):
		return advice.Refuse("leave out --propose, --part, --eligible, --ineligible, --pardon and --node", "a signed proposal already defines the new cluster")
	case len(to.Proposals) > 0:
		return w.createApproved(ctx)
	case len(to.Parts) > 0 && (to.Propose == "" || len(to.Nodes) > 0):
		return advice.Refuse("add --propose FILE, and leave out --node", "public parts name the nodes of a proposal")
	case len(to.Parts) > 0:
		return w.propose(ctx, "")
	case to.Propose != "":
		return scratch.CreateDir(to.Dir, func(keys string) error { return w.propose(ctx, keys) })
	case w.result.Threshold > 1:
		return advice.Refuse("add --propose FILE, have them run `tagma proposal sign`, and repeat the command with --proposal FILE"+w.withoutOperators(),
			"a new cluster needs the signatures of %d operators", w.result.Threshold)
	}
	return w.createAlone(ctx)
}

// previewLayout says where the groups of survivors would go. A dry run reports the state even if they fit nowhere.
func (w *clusterWriter) previewLayout() {
	if w.state.Proof != nil { // a backup is only being verified
		return
	}
	w.state.records, _ = w.state.readRecords(w.to.Operator) // a dry run needs no access to that directory
	if l, err := w.state.layOut(w.to); err != nil {
		w.result.PlacementNotes = []string{"warning: no cluster can be created on these nodes: " + err.Error()}
	} else {
		w.result.PlacementNotes = l.notes
	}
}

// withoutOperators continues a next step with the way to the data that needs no old key.
func (w *clusterWriter) withoutOperators() string {
	if w.to.Migrate {
		return "; if the cluster has no operator keys, or they are lost, add --new-operator"
	}
	if w.state.Proof == nil { // it is the state of survivors
		return ""
	}
	return "; if the operators' keys are lost, create a new cluster with `tagma init`, list the backup's keyspaces and tables with `tagma verify --list`, and restore each into it with --keyspace or --table"
}

// approver returns the key that signs a new cluster alone, and that cluster's operators.
func (w *clusterWriter) approver() (files.Key, []directory.Operator, error) {
	s, to := w.state, w.to
	if to.NewOperator {
		return newOperator()
	}
	next := "name the old cluster's operator directory (--operator)" + w.withoutOperators()
	signer, err := files.OpenKey(to.Operator)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil, advice.Refuse(next, "there is no operator key in %s", to.Operator)
	} else if err != nil {
		return nil, nil, err
	}
	all := s.Directory.Head.Operators
	at := slices.IndexFunc(all, func(o directory.Operator) bool { return o.Key == signer.Public() })
	if at < 0 {
		return nil, nil, advice.Refuse(next, "the key in %s is not an operator key of this cluster", to.Operator)
	}
	others := s.records.Remaining(slices.Concat(all[:at], all[at+1:]))
	if s.records.Retired(signer.Public()) && len(others) > 0 {
		return nil, nil, advice.Refuse("give --operator the directory of a remaining one", "operator %q was removed later", all[at].Name)
	}
	operators := slices.Concat(all[at:at+1], others)
	if undone := s.undoneGovernance(operators); len(undone) > 0 && !to.AcceptOperators && !to.Rehearsal {
		return nil, nil, advice.Refuse("use a newer state, or add --accept-operators and repeat the later changes of operators afterwards",
			"nothing was created, because in the new cluster %s", strings.Join(undone, ", and "))
	}
	return signer, operators, nil
}

// createAlone creates the whole cluster with one operator's key.
func (w *clusterWriter) createAlone(ctx context.Context) error {
	s, to := w.state, w.to
	if g := to.earlierMigration(); g != nil {
		return w.confirmMigration(ctx, g)
	}
	signer, operators, err := w.approver()
	if err != nil {
		return err
	}
	return scratch.CreateDir(to.Dir, func(work string) error {
		g, err := w.successor(ctx, work, operators)
		if err != nil {
			return err
		}
		g.Sign(signer)
		if err := signer.Err(); err != nil {
			return err
		}
		if _, err := g.Config(); err != nil {
			return datadir.InvalidGenesis(err)
		}
		operator := filepath.Join(work, "operator")
		return cmp.Or(w.install(ctx, work, g), datadir.WriteIdentity(operator, g, signer, new(files.Siblings)), files.WritePredecessors(operator, w.lineage(g)),
			s.records.Write(operator), interrupted(ctx))
	})
}

// propose writes the proposal file. keys is the directory for the new keys, or "" with Parts.
func (w *clusterWriter) propose(ctx context.Context, keys string) error {
	head := w.state.Directory.Head
	g, err := w.successor(ctx, keys, w.state.records.Approvers(head.Operators, head.Threshold))
	if err != nil {
		return err
	}
	p, err := files.ProposeGenesis(g, time.Now().Add(admin.ProposalLifetime).UnixMilli())
	if err != nil {
		return datadir.InvalidGenesis(err)
	}
	if earlier, err := admin.ReadProposal(w.to.Propose); err == nil && keys != "" && len(earlier.Signatures) == 0 && earlier.Cluster == p.Cluster && earlier.Command.Tag() == p.Command.Tag() {
		return files.ReplaceFile(w.to.Propose, admin.ProposalText(p), 0o644) // a run that was killed before it kept its keys
	}
	return files.WriteFile(w.to.Propose, admin.ProposalText(p), 0o644)
}

// createApproved installs the genesis of a signed proposal, if it continues from this state.
func (w *clusterWriter) createApproved(ctx context.Context) error {
	s, to := w.state, w.to
	p, err := admin.ReadProposal(to.Proposals...)
	if err != nil {
		return err
	}
	x, ok := p.Command.(*directory.Rebuild)
	if !ok {
		return advice.Refuse("use `tagma proposal submit`", "%s does not found a cluster", to.Proposals[0])
	}
	head := &directory.Head{Operators: s.Directory.Head.Operators, Threshold: w.result.Threshold}
	if err := p.Check(s.Genesis.ID(), head, time.Now().UnixMilli(), auth.Ed25519{}); err != nil {
		return err
	}
	g, err := files.ApprovedGenesis(p)
	if err != nil {
		return err
	}
	if to.Rehearsal && !g.Recovered.Rehearsal {
		return advice.Refuse("propose again with --rehearsal", "%s is not the proposal of a rehearsal, so clients would follow it", to.Proposals[0])
	}
	if err := w.prepare(ctx); err != nil {
		return err
	}
	if !s.startsAs(x) { // a proposal that keeps the revisions needs no flag
		created, _ := time.Parse(time.RFC3339, g.Created) // checked with the genesis
		if err := w.bump(ctx, created); err != nil {
			return err
		}
	}
	if !s.startsAs(x) || g.Params != s.Genesis.Params || g.Demo != s.Genesis.Demo || g.Renewal != s.Genesis.Renewal || g.Recovered.Complete && !s.Complete {
		return advice.Refuse("name the same backup or survivors and the same --bump flags as with --propose, or propose again", "%s was written for another state", to.Proposals[0])
	}
	w.result.PlacementNotes = s.approvedNotes(g)
	return w.install(ctx, to.Dir, g)
}

// successor returns the unsigned genesis of the new cluster, and prepares the state for it.
func (w *clusterWriter) successor(ctx context.Context, keys string, operators []directory.Operator) (g *client.Genesis, err error) {
	l, err := w.state.layOut(w.to)
	if err != nil {
		return nil, err
	}
	created := time.Now().Truncate(time.Second)
	if old := w.state.Genesis.CreatedAt(); !created.After(old) { // clients follow only to a later genesis
		created = old.Truncate(time.Second).Add(time.Second)
	}
	if err := w.prepareFor(ctx, created, operators); err != nil {
		return nil, err
	}
	if g, err = w.state.successor(w.to, l, keys, operators, created); err != nil {
		return nil, err
	}
	if w.to.NewOperator {
		g.Threshold = 0
	}
	w.result.PlacementNotes = l.notes
	return g, nil
}

// prepareFor changes the state to the one that a cluster with a founding time and operators starts from.
func (w *clusterWriter) prepareFor(ctx context.Context, created time.Time, operators []directory.Operator) error {
	if err := w.prepare(ctx); err != nil {
		return err
	}
	if err := w.bump(ctx, created); err != nil {
		return err
	}
	if w.to.NewOperator {
		return w.state.replaceOperators(ctx, operators[0])
	}
	w.result.AccessNotes = append(w.result.AccessNotes, w.state.keyNotes(operators)...)
	return nil
}
