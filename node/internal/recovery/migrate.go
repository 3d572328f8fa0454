package recovery

// Nodes serve only recent protocol versions, but an older cluster's last writes may exist only in its WALs, and
// must be replayed under the old rules. A migration is therefore a recovery that may lose nothing:
//
//  1. The logs of the stopped nodes are replayed in working copies, and checked against the signed state roots.
//  2. It refuses unless enough logs are intact to rule out that an acknowledged write is missing.
//  3. One offline slot raises each group to protocol.OldestServed, as in every restore and recovery.
//  4. The new cluster appears in one rename. Its nodes keep their hosts' evidence (evidence.go).
//
// For example, four nodes of protocol 2 are killed after a put was acknowledged. Their logs prove that the put was
// committed, so it is executed as version 2 would have, and the new genesis names the resulting root and version 8.

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/catalog"
	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/node/internal/scratch"
	"github.com/tagma-db/tagma/node/internal/workcopy"
)

// checkMigration refuses, before any data is copied, the options with which a migration cannot succeed.
func (to NewCluster) checkMigration() error {
	inSteps := to.Propose != "" || len(to.Parts)+len(to.Proposals) > 0
	switch {
	case to.NewOperator && !to.Migrate:
		return advice.Usage("set Migrate too", "only a migration can replace the operators")
	case !to.Migrate:
		return nil
	case to.AcceptEmpty || to.AcceptDamage || len(to.StateOf) > 0:
		return advice.Usage("use `tagma recover quorum`", "a migration cannot give up data")
	case to.NewOperator && inSteps:
		return advice.Usage("leave out --propose, --part and --proposal", "--new-operator needs no signature of the old operators")
	case to.DryRun || inSteps || to.earlierMigration() != nil:
		return nil
	}
	return scratch.CheckFree(to.Dir)
}

// requireMigratable refuses a state that may lack an acknowledged write, or whose cluster still runs.
func requireMigratable(ctx context.Context, s *workcopy.State, to NewCluster) error {
	if !rehearses(to) {
		if err := requireStopped(ctx, s, to); err != nil {
			return err
		}
	}
	if s.Complete {
		return nil
	}
	groups := s.Lossy
	if r := s.Result(); len(groups) == 0 || !(&workcopy.Salvaged{Members: r.Members, Survivors: r.Survivors, State: r.State, Over: r.Over}).Complete() {
		groups = append([]uint64{0}, groups...)
	}
	return advice.Refuse("give the directories of all nodes, each from the host on which it last ran; if some are lost or corrupt, `tagma recover quorum` shows what can be kept",
		"nothing was created, because these directories may lack acknowledged writes of groups %v%s", groups, because(s.LostItems))
}

// newOperator returns the key and the row of the only operator of a new cluster.
func newOperator() (files.Key, []directory.Operator, error) {
	_, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		return nil, nil, err
	}
	key := files.PrivateKey(private)
	return key, []directory.Operator{{Key: key.Public(), Name: "operator"}}, nil
}

// replaceOperators lets a new operator approve the state, which nodes otherwise accept only from its own. Only
// the head changes, so the new cluster still inherits quotas, convictions and the outcome of a restore.
func (s firstState) replaceOperators(ctx context.Context, o directory.Operator) error {
	return s.edit(ctx, func(p host.Plane, _ uint64) error { return p.ReplaceOperators(o) })
}

// cancelRestores ends the delete-first restores of a migrated cluster, which no command can continue.
func (w *clusterWriter) cancelRestores(ctx context.Context) error {
	if !w.to.Migrate || len(w.state.Restoring) == 0 {
		return nil
	}
	return w.state.edit(ctx, func(p host.Plane, _ uint64) error { return p.CancelRestores() })
}

// earlierMigration returns the genesis in to.Dir if a migration may have written it, and otherwise nil.
func (to NewCluster) earlierMigration() *client.Genesis {
	g, err := files.ReadGenesis(filepath.Join(to.Dir, "operator", files.GenesisFile))
	if !to.Migrate || err != nil || g.Recovered == nil || !g.Recovered.Complete { // CreateDir reports an unreadable directory
		return nil
	}
	return g
}

// confirmMigration reports the cluster in to.Dir as the result, if this run would create its like. So the command can be
// repeated even if it was killed after its last rename.
func (w *clusterWriter) confirmMigration(ctx context.Context, g *client.Genesis) error {
	s, to := w.state, w.to
	founding, err := files.Founding(g)
	if err != nil {
		return err
	}
	l, err := s.layOut(to)
	if err != nil {
		return err
	}
	if err := w.prepareFor(ctx, g.CreatedAt(), founding.Operators); err != nil {
		return err
	}
	sameNode := func(h newHost, n client.GenesisNode) bool {
		h.Key = n.Key
		return h.GenesisNode == n && files.Exists(filepath.Join(to.Dir, nodeDir(n.ID)), files.FormatFile)
	}
	if !g.Continues(s.Genesis) || g.Recovered.Rehearsal != to.Rehearsal || !s.startsAs(&directory.Rebuild{Groups: founding.Groups}) || !slices.EqualFunc(l.hosts, g.Nodes, sameNode) {
		return scratch.CheckFree(to.Dir)
	}
	entries, err := os.ReadDir(to.Dir)
	for _, e := range entries {
		if files.HasKey(filepath.Join(to.Dir, e.Name())) {
			w.result.Installed = append(w.result.Installed, e.Name())
		}
	}
	w.result.PlacementNotes = l.notes
	w.result.MigrationNotes = append(w.result.MigrationNotes, shell.Path(to.Dir)+" already has the result of this migration, and was not changed")
	w.noteCreated(g)
	return err
}

// migrationNotes says what differs in the new cluster, apart from logins and placement.
func (w *clusterWriter) migrationNotes() []string {
	s := w.state
	notes := []string{
		"the cluster's ID and its node keys change, so write new trust anchors, and propose again what operators have not submitted yet",
		"every lease starts its TTL again",
		"a move or a split that was under way is abandoned, and its data stays whole",
		"the next backup of a series is a full one",
	}
	if r := s.Directory.Restore; r.Undecided() {
		notes = append(notes, fmt.Sprintf("warning: the unfinished restore of %s is cancelled, and its data is unchanged; %s", catalog.Describe(r.Target), w.restoreAdvice(r.Target)))
	}
	for _, name := range s.Restoring {
		notes = append(notes, fmt.Sprintf("warning: the unfinished restore of %s is cancelled, which leaves it empty and without users; %s, "+
			"which brings back the backup's users, or leaves the data open if it has none", catalog.Describe(name), w.restoreAdvice(name, "--restore-access")))
	}
	for _, n := range s.Directory.Nodes {
		if s.Directory.Convicted(n.ID) && len(n.Groups) > 0 && !slices.Contains(w.to.Pardoned, n.Address) {
			notes = append(notes, fmt.Sprintf("warning: the node at %s is convicted of lying, and keeps its replicas; the new cluster keeps the proof and reports "+
				"the node as lying, but does not remove it by itself, so use `tagma node replace`", n.Address))
		}
	}
	return notes
}

// restoreAdvice names the command that restores a keyspace, or the table whose home it is.
func (w *clusterWriter) restoreAdvice(target string, flags ...string) string {
	words := []string{"--keyspace", target}
	if keyspace, table, ok := catalog.TableOf(target); ok && strings.HasSuffix(target, "/") {
		words = []string{"--keyspace", keyspace, "--table", table}
	}
	if w.to.Dir != "" {
		words = append(words, "--dir", w.to.Dir)
	}
	return "once the new cluster runs, run `tagma restore BACKUP " + shell.Line(slices.Concat(words, []string{"--yes"}, flags)...) + "`"
}
