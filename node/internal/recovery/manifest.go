package recovery

import (
	"cmp"
	"errors"
	"path/filepath"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/node/internal/datadir"
	"github.com/tagma-db/tagma/pbft"
)

// An online backup has the genesis, this file, and each group's store where a node has it.
const fileManifest = "manifest"

// filePartial marks an online backup that may hold parts of transactions without the others.
const filePartial = "partial-transactions"

// manifest is the proof of an online backup, with a certificate for each group.
type manifest struct {
	groups  directory.Manifest
	partial bool       // see filePartial
	slots   []pbft.Seq // like groups; only a backup that is being written has them
}

func readManifest(dir string) (*manifest, error) {
	raw, err := files.ReadBounded(filepath.Join(dir, fileManifest), directory.MaxBytes)
	if err != nil {
		return nil, err
	}
	m := &manifest{partial: files.Exists(dir, filePartial)}
	if err := codec.Decode(raw, &m.groups); err != nil {
		return nil, invalidManifest(dir, err)
	}
	return m, nil
}

func invalidManifest(dir string, err error) error {
	return advice.Refuse(takeAnotherBackup, "the manifest of %s is invalid: %w", dir, err)
}

func (m *manifest) load(g *client.Genesis, check *datadir.MachineCheck, dir, work string) (*State, error) {
	if err := m.groups.Check(); err != nil {
		return nil, invalidManifest(dir, err)
	}
	first, err := files.FirstDirectory(g, m.groups[0].Closings.List)
	if err != nil {
		return nil, err
	}
	s := &State{genesis: g, members: first.Epoch.Members, directory: first.Snapshot, proof: m, partial: m.partial}
	for _, saved := range m.groups { // group 0 comes first, and its directory vouches for the others
		x := &store{origin: datadir.GroupDir(dir, saved.Group), dir: datadir.GroupDir(work, saved.Group), genesis: g, group: s.directory.Group(saved.Group), check: check}
		var stable *pbft.Stable
		if err = directory.ErrUnproven; x.group != nil {
			stable, err = saved.Verify(first.Epoch.Config, x.group, auth.Ed25519{})
		}
		if err != nil {
			return nil, advice.Refuse(takeAnotherBackup, "%s: group %d has no valid certificate", dir, saved.Group)
		}
		if err := errors.Join(s.addSaved(part{GroupState{saved.Group, stable.Checkpoint}, saved.Ranges, x}), x.close()); err != nil {
			return nil, err
		}
	}
	s.newest = s.survivors[0]
	return s, nil
}

// errMoving reports a state with rows that its group does not serve. After a restore they
// would mix with those of a later move.
var errMoving = errors.New("keyspaces were moving")

// addSaved copies and opens the store of a part, and adds the part if the store has its state.
func (s *State) addSaved(p part) error {
	x := p.store
	if x.origin != x.dir { // a download is a working copy already
		if err := x.copyRows(); err != nil {
			return err
		}
	}
	if err := x.open(); err != nil {
		return err
	}
	if err := x.sealCertified(p.State, takeAnotherBackup); err != nil {
		return err
	}
	if x.remains.Plane().State().Status.Phase != directory.Clean {
		return advice.Refuse(takeAnotherBackup, "%s: %w", x.origin, errMoving)
	}
	if x.check.Owner.Kind == "" {
		if err := x.check.Inspect(x.options, replayOf(nil)); err != nil {
			return err
		}
	}
	s.partial = s.partial || hasLocks(x.remains.Plane())
	s.parts, s.survivors = append(s.parts, p), append(s.survivors, &Survivor{Dir: x.origin})
	if p.Group == 0 {
		return s.readDirectory(x.remains)
	}
	s.protocol = max(s.protocol, x.remains.Protocol()) // an upgrade may have come between two groups
	return nil
}

func (m *manifest) write(dir string, check *datadir.MachineCheck) error {
	if m.partial {
		if err := files.WriteFile(filepath.Join(dir, filePartial), []byte("This backup was taken with --allow-partial-transactions.\n"), 0o644); err != nil {
			return err
		}
	}
	return cmp.Or(check.Recorded.Write(dir), files.WriteFile(filepath.Join(dir, fileManifest), codec.Encode(&m.groups), 0o644))
}
