package recovery

import (
	"os"
	"path/filepath"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/host"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/node/internal/datadir"
	"github.com/tagma-db/tagma/pbft"
)

// A backup is a folder with the state after a stable checkpoint, and what proves it to who
// knows the cluster's identity: its genesis, what ended each epoch, the certificate.
const fileStable = "stable"

// maxStable limits that file, in bytes.
const maxStable = 1 << 20

// Backup writes one into the folder to, which is there and empty, from the folder of a node
// that is stopped. It changes nothing there. One node is enough: what a quorum did not
// certify is left out, so that a faulty one cannot lie in it.
// It can replay only the key-value machine's log; WriteBackup takes any machine.
func Backup(dir, to string) (*Salvaged, error) {
	s := &Salvaged{certified: true}
	return s.unless(s.backup(dir, to))
}

func (s *Salvaged) backup(dir, to string) error {
	defer s.close()
	x, err := s.open(dir, to)
	if err != nil {
		return err
	}
	s.Survivors, s.State = append(s.Survivors, x), x.stable.Checkpoint
	o, err := x.remainsOptions(s.Genesis)
	if err != nil {
		return err
	}
	chain := host.ReadClosings(o.Config, x.rows)
	if err := x.seal(takeAnother); err != nil {
		return err
	}
	if err := s.takeWhole(x); err != nil {
		return err
	}
	if err := os.RemoveAll(filepath.Join(to, datadir.WALDir)); err != nil {
		return err
	}
	if err := files.WriteFile(filepath.Join(to, files.GenesisFile), s.Genesis.Encode(), 0o644); err != nil {
		return err
	}
	if err := files.WriteEpochs(to, chain); err != nil {
		return err
	}
	if err := x.check.Owner.Write(to); err != nil {
		return err
	}
	proof := x.stable.Encode()
	if cfg, err := files.ReadConfig(to); err != nil {
		return err
	} else if _, err := cfg.Certified(proof, auth.Ed25519{}); err != nil {
		return advice.Refuse(takeAnother, "%s lacks the membership history: %w", dir, err)
	}
	return files.WriteFile(filepath.Join(to, fileStable), proof, 0o644)
}

// seal makes the rows those of another cluster's beginning, if they are what was certified.
func (x *Survivor) seal(next string) error {
	state, err := x.remains.Seal()
	if err == nil && (state.Seq != x.stable.Seq || state.Time != x.stable.Time || state.Root != x.stable.Root) {
		err = pbft.ErrUncertified
	}
	if err == nil {
		err = x.remains.Check()
	}
	if err != nil {
		return advice.Refuse(next, "the rows of %s are damaged: %w", x.Dir, err)
	}
	_, err = x.rows.Flush()
	return err
}

// OpenBackup verifies a backup, all of it, and changes nothing there: it works on a copy in
// the folder work, which must outlive the result.
func OpenBackup(dir, work string) (*Salvaged, error) {
	s := &Salvaged{}
	return s.unless(s.openBackup(dir, work))
}

func (s *Salvaged) openBackup(dir, work string) error {
	g, err := files.ReadGenesis(filepath.Join(dir, files.GenesisFile))
	if err != nil {
		return err
	}
	if _, err := os.Stat(filepath.Join(dir, fileManifest)); err == nil {
		s.Genesis = g
		return s.openManifest(dir, work)
	}
	chain, err := files.ReadEpochs(dir, g)
	if err != nil {
		return err
	}
	cfg, err := files.ReadConfig(dir)
	if err != nil {
		return err
	}
	raw, err := files.ReadBounded(filepath.Join(dir, fileStable), maxStable)
	if err != nil {
		return err
	}
	x := &Survivor{Dir: dir, copied: work}
	s.Genesis, s.Survivors, s.Newest = g, []*Survivor{x}, x
	defer s.close()
	if x.stable, err = cfg.Certified(raw, auth.Ed25519{}); err != nil {
		return advice.Refuse("take another backup", "%s: %w", dir, err)
	}
	if s.Members, err = datadir.LastMembers(g, chain); err != nil {
		return err
	}
	rows := filepath.Join(work, datadir.RowsDir)
	if err := datadir.CopyDir(rows, filepath.Join(dir, datadir.RowsDir)); err != nil {
		return err
	}
	if x.check, err = datadir.NewMachineCheck(dir, s.machine); err != nil {
		return err
	}
	o, err := x.openStore(g)
	if err != nil {
		return err
	}
	s.State = x.stable.Checkpoint
	if err := x.seal("take another backup"); err != nil {
		return err
	}
	if err := s.takeWhole(x); err != nil {
		return err
	}
	if err := x.check.Inspect(o, noLog()); err != nil || s.machine == nil {
		return err
	}
	return x.check.Refusal()
}
