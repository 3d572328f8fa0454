package backup

import (
	"cmp"
	"errors"
	"path/filepath"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/server/machineid"
	"github.com/tagma-db/tagma/node/internal/datadir"
	"github.com/tagma-db/tagma/node/internal/series"
	"github.com/tagma-db/tagma/node/internal/workcopy"
)

// An online backup has the genesis, this file, and each group's store where a node has it.
const fileManifest = "manifest"

// filePartial marks an online backup that may hold parts of transactions without the others.
const filePartial = "partial-transactions"

// keptGroups spares a small cluster the time to verify a group twice; see Reader.FewCopies.
const keptGroups = 8

// manifest is the proof of an online backup, with a certificate for each group.
type manifest struct {
	groups  directory.Manifest
	partial bool          // see filePartial
	slots   []message.Seq // like groups; only a backup that is being written has them

	fewCopies bool                       // see Reader
	needs     func(keyspace string) bool // see Reader
	packed    *packedGroups              // nil if the groups' stores exist

	// Of the stores that this process has written.
	trust      workcopy.Trust
	selections map[uint64]*series.Selection // by group
}

func (r Reader) readManifest(dir string) (*manifest, error) {
	raw, err := files.ReadBounded(filepath.Join(dir, fileManifest), directory.MaxBytes)
	if err != nil {
		return nil, err
	}
	m := &manifest{partial: files.Exists(dir, filePartial), fewCopies: r.FewCopies, needs: r.Needs}
	if err := codec.Decode(raw, &m.groups); err != nil {
		return nil, invalidManifest(dir, err)
	}
	return m, nil
}

func invalidManifest(dir string, err error) error {
	return advice.Refuse(workcopy.TakeAnotherBackup, "the manifest of %s is invalid: %w", dir, err)
}

// endsAtSigners reports whether every closing is needed to reach the certificate's epoch. Verify
// ignores the others, and with them retired members could pose as their successors.
func endsAtSigners(x directory.Saved) bool {
	return x.Closings.First == 0 && uint64(len(x.Closings.List)) == x.Certificate.Epoch
}

// errMoving reports a state with rows that its group does not serve. After a restore they
// would mix with those of a later move.
var errMoving = errors.New("keyspaces were moving")

func (m *manifest) Write(dir string, check *datadir.MachineCheck) error {
	if m.partial {
		if err := files.WriteFile(filepath.Join(dir, filePartial), []byte("This backup was taken with --allow-partial-transactions.\n"), 0o644); err != nil {
			return err
		}
	}
	return cmp.Or(check.Recorded.Write(dir), machineid.WriteBumps(dir, check.Bumps), files.WriteFile(filepath.Join(dir, fileManifest), codec.Encode(&m.groups), 0o644))
}
