package backup

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/server/machineid"
	"github.com/tagma-db/tagma/node/internal/datadir"
	"github.com/tagma-db/tagma/node/internal/remote"
	"github.com/tagma-db/tagma/node/internal/series"
	"github.com/tagma-db/tagma/node/internal/workcopy"
	"github.com/tagma-db/tagma/pbft"
)

// An online backup has the genesis, this file, and each group's store where a node has it.
const fileManifest = "manifest"

// filePartial marks an online backup that may hold parts of transactions without the others.
const filePartial = "partial-transactions"

// keptGroups spares a small cluster the time to verify a group twice; see Reader.FewCopies.
const keptGroups = 2 * remote.ParallelGroups

// manifest is the proof of an online backup, with a certificate for each group.
type manifest struct {
	groups  directory.Manifest
	partial bool       // see filePartial
	slots   []pbft.Seq // like groups; only a backup that is being written has them

	fewCopies bool // see Reader
	// unpack writes the working copies of some groups. If it is nil, their stores exist.
	unpack func(context.Context, directory.Manifest) error

	// Of the stores that this process has written.
	trust      workcopy.Trust
	selections map[uint64]*series.Selection // by group
}

func readManifest(dir string, fewCopies bool) (*manifest, error) {
	raw, err := files.ReadBounded(filepath.Join(dir, fileManifest), directory.MaxBytes)
	if err != nil {
		return nil, err
	}
	m := &manifest{partial: files.Exists(dir, filePartial), fewCopies: fewCopies}
	if err := codec.Decode(raw, &m.groups); err != nil {
		return nil, invalidManifest(dir, err)
	}
	return m, nil
}

func invalidManifest(dir string, err error) error {
	return advice.Refuse(workcopy.TakeAnotherBackup, "the manifest of %s is invalid: %w", dir, err)
}

func (m *manifest) load(ctx context.Context, g *client.Genesis, check *datadir.MachineCheck, dir, work string) (*workcopy.State, error) {
	if err := m.groups.Check(); err != nil {
		return nil, invalidManifest(dir, err)
	}
	first, err := files.FirstDirectory(g, m.groups[0].Closings.List)
	if err != nil {
		return nil, err
	}
	s := &workcopy.State{Genesis: g, Members: first.Epoch.Members, Signers: first.Epoch, Directory: first.Snapshot, Proof: m, Partial: m.partial}
	for i, saved := range m.groups { // group 0 comes first, and its directory vouches for the others
		if ctx.Err() != nil {
			return nil, advice.Wrap(ctx.Err(), "repeat the command", "interrupted while verifying the backup")
		}
		if i%remote.ParallelGroups == 0 && m.unpack != nil {
			if err := m.unpack(ctx, m.groups[i:min(i+remote.ParallelGroups, len(m.groups))]); err != nil {
				return nil, err
			}
		}
		x := &workcopy.Store{Origin: datadir.GroupDir(dir, saved.Group), Dir: datadir.GroupDir(work, saved.Group), Genesis: g, Group: s.Directory.Group(saved.Group), Check: check}
		x.Trust, x.Wrap = m.trust, m.selections[saved.Group].Store
		var stable *pbft.Stable
		if err = directory.ErrUnproven; x.Group != nil && endsAtSigners(saved) {
			stable, err = saved.Verify(first.Epoch.Config, x.Group, auth.Ed25519{})
		}
		if err != nil {
			return nil, advice.Refuse(workcopy.TakeAnotherBackup, "%s: group %d has no valid certificate", dir, saved.Group)
		}
		p := workcopy.Part{GroupState: workcopy.GroupState{Group: saved.Group, State: stable.Checkpoint}, Ranges: saved.Ranges, Store: x}
		err = addSaved(s, p)
		if err == nil && m.fewCopies && i >= keptGroups {
			err = x.Drop(func() error { return m.copyAgain(ctx, i, p) })
		}
		if err := errors.Join(err, x.Close()); err != nil {
			return nil, err
		}
	}
	s.Newest = s.Survivors[0]
	return s, nil
}

// copyAgain makes and opens a working copy that was dropped. The backup's files may have changed meanwhile.
func (m *manifest) copyAgain(ctx context.Context, i int, p workcopy.Part) error {
	p.Store.Trust = m.trust
	if m.unpack != nil {
		if err := m.unpack(ctx, m.groups[i:i+1]); err != nil {
			return err
		}
	}
	return openCertified(p)
}

// endsAtSigners reports whether every closing is needed to reach the certificate's epoch. Verify
// ignores the others, and with them retired members could pose as their successors.
func endsAtSigners(x directory.Saved) bool {
	return x.Closings.First == 0 && uint64(len(x.Closings.List)) == x.Certificate.Epoch
}

// errMoving reports a state with rows that its group does not serve. After a restore they
// would mix with those of a later move.
var errMoving = errors.New("keyspaces were moving")

// openCertified copies and opens the store of a part, and requires that it has the part's state.
func openCertified(p workcopy.Part) error {
	x := p.Store
	if x.Origin != x.Dir { // a download is a working copy already
		if err := x.CopyRows(); err != nil {
			return err
		}
	}
	if err := x.Open(); err != nil {
		return err
	}
	return x.SealCertified(p.State, workcopy.TakeAnotherBackup)
}

// addSaved is openCertified, and adds the part.
func addSaved(s *workcopy.State, p workcopy.Part) error {
	x := p.Store
	if err := openCertified(p); err != nil {
		return err
	}
	if x.Remains.Plane().State().Status.Phase != directory.Clean {
		return advice.Refuse(workcopy.TakeAnotherBackup, "%s: %w", x.Origin, errMoving)
	}
	if x.Check.Owner.Kind == "" {
		if err := x.Check.Inspect(x.Options, workcopy.ReplayOf(nil)); err != nil {
			return err
		}
	}
	s.NoteRestores(x.Remains)
	s.Partial = s.Partial || hasLocks(x.Remains.Plane())
	s.Parts, s.Survivors = append(s.Parts, p), append(s.Survivors, &workcopy.Survivor{Dir: x.Origin})
	if p.Group == 0 {
		return s.ReadDirectory(x.Remains)
	}
	s.NoteVersions(x.Remains)
	return nil
}

func (m *manifest) Write(dir string, check *datadir.MachineCheck) error {
	if m.partial {
		if err := files.WriteFile(filepath.Join(dir, filePartial), []byte("This backup was taken with --allow-partial-transactions.\n"), 0o644); err != nil {
			return err
		}
	}
	return cmp.Or(check.Recorded.Write(dir), machineid.WriteBumps(dir, check.Bumps), files.WriteFile(filepath.Join(dir, fileManifest), codec.Encode(&m.groups), 0o644))
}
