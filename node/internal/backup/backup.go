package backup

import (
	"context"
	"os"
	"path/filepath"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node/internal/datadir"
	"github.com/tagma-db/tagma/node/internal/scratch"
	"github.com/tagma-db/tagma/node/internal/series"
	"github.com/tagma-db/tagma/node/internal/workcopy"
)

// A backup is a folder with the state after a stable checkpoint, and what proves it to who
// knows the cluster's identity: its genesis, and a proof in one of two formats.
type proof interface {
	// load copies the stores of the backup in dir to work, and compares every row with the proof.
	load(ctx context.Context, g *client.Genesis, check *datadir.MachineCheck, dir, work string) (*workcopy.State, error)
	workcopy.Proof
}

func (r Reader) readProof(dir string, g *client.Genesis) (proof, error) {
	if _, err := os.Stat(filepath.Join(dir, fileManifest)); err == nil {
		return r.readManifest(dir)
	}
	return readCertificate(dir, g)
}

// Reader verifies backups.
type Reader struct {
	Machine    machine.Machine     // nil accepts any machine's backup, because nothing is executed
	Identities []string            // files, of which an encrypted backup needs one
	Anchor     *client.TrustAnchor // if not nil, the backup must have been taken after it

	// FewCopies is for a caller that needs few of the groups, and gets them only through Store.Open. The working
	// copies of all but the first keptGroups are then dropped as soon as they are verified.
	FewCopies bool
	// Needs, unless it is nil, names keyspaces whose groups FewCopies keeps too. It is called concurrently.
	Needs func(keyspace string) bool
}

// Open is Reader.Open without an anchor.
func Open(ctx context.Context, m machine.Machine, location string, identities ...string) workcopy.Source {
	return func(work string) (*workcopy.State, error) {
		return Reader{Machine: m, Identities: identities}.load(ctx, location, work)
	}
}

func (r Reader) load(ctx context.Context, location, work string) (*workcopy.State, error) {
	within, name := series.Split(location)
	if within == "" || files.Exists(location, files.GenesisFile) {
		return r.loadDir(ctx, location, work)
	}
	s, err := openSeries(ctx, within)
	if err == nil {
		s, err = s.WithIdentities(r.Identities)
	}
	if err != nil {
		return nil, err
	}
	return r.loadSeries(ctx, s, name, work)
}

// openSeries also removes the unencrypted copies that killed commands have left of an offsite series.
func openSeries(ctx context.Context, location string) (series.Series, error) {
	s, err := series.Open(ctx, location)
	if s.Offsite() {
		scratch.RemoveAbandoned(os.TempDir())
	}
	return s, err
}

// WorkNear returns the path next to which the working copies of a backup may be kept.
func WorkNear(location string) string {
	if series.IsURL(location) {
		return temporary()
	}
	within, _ := series.Split(location)
	if s, err := series.Open(context.Background(), within); within != "" && err == nil && s.Offsite() {
		return temporary()
	}
	return location
}

// temporary returns a path for scratch.With in the system's temporary directory.
func temporary() string { return filepath.Join(os.TempDir(), "tagma-backup") }

func (r Reader) loadDir(ctx context.Context, dir, work string) (*workcopy.State, error) {
	g, err := files.ReadGenesis(filepath.Join(dir, files.GenesisFile))
	if err != nil {
		return nil, err
	}
	p, err := r.readProof(dir, g)
	if err != nil {
		return nil, err
	}
	check, err := datadir.NewMachineCheck(dir, r.Machine)
	if err != nil {
		return nil, err
	}
	s, err := p.load(ctx, g, check, dir, work)
	if err == nil {
		err = checkFiles(ctx, dir)
	}
	if err == nil && r.Machine != nil {
		err = check.Refusal()
	}
	return s, err
}

// Write creates a backup of a certified state, atomically, in a new directory or at a URL.
// It also returns the backup's size in bytes.
func Write(ctx context.Context, from workcopy.Source, to string, encryptTo []string) (result *workcopy.Salvaged, size int64, err error) {
	if len(encryptTo) > 0 || series.IsURL(to) {
		return writeArchive(ctx, from, to, encryptTo)
	}
	err = scratch.CreateDir(to, func(work string) (err error) {
		result, err = Fill(ctx, from, work)
		return err
	})
	if err != nil {
		return nil, 0, err
	}
	return result, bytesIn(to), nil
}

// Fill writes a backup into an empty directory; the working copies become its stores.
// The source must be one that yields a proof, which Survivors is not.
func Fill(ctx context.Context, from workcopy.Source, dir string) (*workcopy.Salvaged, error) {
	s, err := fillProven(from, dir)
	if err != nil {
		return nil, err
	}
	err = writeChecksums(ctx, dir)
	if ctx.Err() != nil {
		return nil, errInterrupted(ctx)
	}
	if err != nil {
		return nil, err
	}
	return s.Result(), nil
}

// fillProven is Fill without the checksums of the files.
func fillProven(from workcopy.Source, dir string) (*workcopy.State, error) {
	s, err := from(dir)
	if err != nil {
		return nil, err
	}
	if err := files.WriteFile(filepath.Join(dir, files.GenesisFile), s.Genesis.Encode(), 0o644); err != nil {
		return nil, err
	}
	if err := s.Proof.Write(dir, s.MachineCheck()); err != nil {
		return nil, err
	}
	if _, err := (Reader{}).readProof(dir, s.Genesis); err != nil { // it may exceed what a restore reads
		return nil, err
	}
	return s, nil
}
