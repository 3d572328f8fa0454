package recovery_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/node"
)

// history returns the last epoch of group 0.
func (c *rotated) history(t *testing.T) *directory.Epoch {
	d, err := files.ReadDirectory(c.NodeDir(0), c.Genesis)
	check(t, err)
	return d.Epoch
}

// laggingWith returns node 2 as it was in epoch 0, but with some closings of group 0.
func (c *rotated) laggingWith(t *testing.T, closings int) string {
	dir := copyOf(t, c.lagging)
	check(t, os.Remove(filepath.Join(dir, files.DirectoryFile)))
	check(t, files.WriteEpochs(dir, c.history(t).Chain[:closings]))
	return dir
}

func TestSurvivorsOfAnEndedEpoch(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := newRotated(t)
	behind := salvaged(t, c.lagging, c.old).State.Seq
	t.Run("superseded slots", func(t *testing.T) { c.requireSupersededSlotsLossy(t, behind) })
	t.Run("a forged directory", c.requireForgedDirectoryHarmless)
	t.Run("the operator's history", func(t *testing.T) { c.requireOperatorConsulted(t, behind) })
}

// A replica may have prepared slots that a later view has filled differently. They then lead up to the closing slot,
// or beyond it, without closing the epoch. That needs no retired key, so it must not stop a recovery.
func (c *rotated) requireSupersededSlotsLossy(t *testing.T, behind message.Seq) {
	end := c.history(t).Config.At(1).Base.Seq
	for _, last := range []message.Seq{end, end + 1} {
		f := newForger(t, copyOf(t, c.old), 0, c.retired)
		f.stateAfter(behind) // so that the survivors differ, and only certificates count
		f.prepare(behind+1, last)
		s, err := node.Salvage(t.TempDir(), []string{f.dir.Path, c.laggingWith(t, 1)})
		if err != nil {
			t.Errorf("with slots up to %d, in an epoch that ends at %d: %v", last, end, err)
		} else if s.State.Seq != last || !s.Over || slices.Contains(s.Unproven, 0) {
			t.Errorf("with slots up to %d, the state is of slot %d, groups %v are unproven, and the loss is reported: %t", last, s.State.Seq, s.Unproven, s.Over)
		}
		requireRefused(t, f, c.lagging, "contradict the end of epoch 0") // its signers have been replaced since
	}
}

// The forger's copy of the cluster directory has the highest version, and the correct survivor's is of epoch 0 too.
func (c *rotated) requireForgedDirectoryHarmless(t *testing.T) {
	f, lagging, current := newForger(t, copyOf(t, c.old), 0, c.retired), c.laggingWith(t, 3), copyOf(t, c.NodeDir(0))
	check(t, files.WriteDirectory(current, f.dir.Directory.Export()))
	if s := salvaged(t, f.dir.Path, lagging); slices.Contains(s.Unproven, 0) {
		t.Error("a state that two survivors have is unproven")
	}
	f.raiseDirectory()
	if s := salvaged(t, f.dir.Path, lagging); !slices.Contains(s.Unproven, 0) {
		t.Error("a directory that retired keys have certified counts as proven")
	}
	if s := salvaged(t, f.dir.Path, current); slices.Contains(s.Unproven, 0) {
		t.Error("a directory of epoch 0 is preferred to the state of a later epoch")
	}
}

// No survivor knows that epoch 0 has ended, but the operator's directory does.
func (c *rotated) requireOperatorConsulted(t *testing.T, behind message.Seq) {
	operator, correct := t.TempDir(), c.laggingWith(t, 0)
	dryRun := func(other string) (*node.Salvaged, error) {
		return node.Recover(nil, []string{other, correct}, node.NewCluster{Operator: operator, DryRun: true, Rehearsal: true})
	}
	f := newForger(t, copyOf(t, c.old), 0, c.retired)
	forged := f.stateAfter(behind)
	f.certify(forged)
	if s, err := dryRun(f.dir.Path); err != nil || s.Over || slices.Contains(s.Unproven, 0) {
		t.Fatalf("without a history: %+v, %v", s, err)
	}
	check(t, files.WriteEpochs(operator, c.history(t).Chain))
	if s, err := dryRun(f.dir.Path); err != nil || !s.Over || !slices.Contains(s.Unproven, 0) {
		t.Errorf("with a forged checkpoint: %+v, %v", s, err)
	}
	if s, err := dryRun(c.old); err != nil || !s.Over || s.State.Seq != behind {
		t.Errorf("with correct survivors that lag: %+v, %v", s, err)
	}
	proposal := node.NewCluster{Operator: operator, DryRun: true, Rehearsal: true, Propose: filepath.Join(t.TempDir(), "proposal")}
	if s, err := node.Recover(nil, []string{c.old, correct}, proposal); err != nil || s.Over {
		t.Errorf("a proposal depends on a directory that those who install it may lack: %+v, %v", s, err)
	}
	f.closeEpochs(4, forged)
	if _, err := dryRun(f.dir.Path); err == nil || !strings.Contains(err.Error(), operator+" disagree about the end of epoch 0") {
		t.Errorf("with a forged chain: %v", err)
	}
}
