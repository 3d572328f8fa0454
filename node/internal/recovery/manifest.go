package recovery

import (
	"errors"
	"path/filepath"
	"slices"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/host"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/node/internal/datadir"
	"github.com/tagma-db/tagma/pbft"
)

// An online backup has the genesis, this file, and each group's store where a node has it.
const fileManifest = "manifest"

// GroupState is the state of one group in a backup or a recovery.
type GroupState struct {
	Group uint64
	State pbft.Checkpoint

	ranges directory.Ranges
	rows   string // the directory of its store
}

// group returns the state of a group, which is zero if there is none.
func (s *Salvaged) group(id uint64) GroupState {
	if at := slices.IndexFunc(s.Groups, func(g GroupState) bool { return g.Group == id }); at >= 0 {
		return s.Groups[at]
	}
	return GroupState{}
}

// readDirectory takes the directory from group 0's state. Under protocol 1 it follows from the genesis.
func (s *Salvaged) readDirectory(r *host.Remains) error {
	if state := r.Plane().State(); state != nil {
		s.directory = state.Directory(r.Plane().Env())
	} else if first, err := files.FirstDirectory(s.Genesis, nil); err != nil {
		return err
	} else {
		s.directory = first.Snapshot
	}
	s.protocol, s.Threshold = r.Protocol(), s.directory.Head.Threshold
	return nil
}

// takeWhole accepts x's state of group 0 as that of the whole cluster, if it is.
func (s *Salvaged) takeWhole(x *Survivor) error {
	if err := s.readDirectory(x.remains); err != nil {
		return err
	}
	if len(s.directory.LiveGroups()) > 1 {
		return s.refusePart(x.Dir)
	}
	s.Groups = []GroupState{{0, s.State, directory.Everything(), filepath.Join(x.copied, datadir.RowsDir)}}
	return nil
}

func (s *Salvaged) refusePart(dir string) error {
	next := "use `tagma recover group` while group 0 has its quorum, and otherwise `tagma restore` with an online backup"
	if s.certified {
		next = "back up the running cluster with `tagma backup BACKUP-DIR --dir CLUSTER` (in Go: node.BackupCluster)"
	}
	return advice.Refuse(next, "%s belongs to a cluster of several groups, and holds only a part of it", dir)
}

func noLog() host.Recovery {
	return host.Recovery{Next: 1, Boot: 1, Records: datadir.Records(nil).Replay}
}

// openStore opens x's store, which has no log. The caller closes x.
func (x *Survivor) openStore(g *client.Genesis) (o host.Options, err error) {
	if x.rows, err = openWhole(filepath.Join(x.copied, datadir.RowsDir)); err != nil {
		return o, advice.Refuse("take another backup", "%s: %w", x.Dir, err)
	}
	if o, err = x.remainsOptions(g); err == nil {
		x.remains, err = host.OpenRemains(o, noLog())
	}
	return o, err
}

// openManifest verifies an online backup. It works on copies in work, unless that is dir.
func (s *Salvaged) openManifest(dir, work string) error {
	raw, err := files.ReadBounded(filepath.Join(dir, fileManifest), directory.MaxBytes)
	if err != nil {
		return err
	}
	var m directory.Manifest
	if err = codec.Decode(raw, &m); err == nil {
		err = m.Check()
	}
	if err != nil {
		return advice.Refuse("take another backup", "the manifest of %s is invalid: %w", dir, err)
	}
	first, err := files.FirstDirectory(s.Genesis, m[0].Closings.List)
	if err != nil {
		return err
	}
	check, err := datadir.NewMachineCheck(dir, s.machine)
	if err != nil {
		return err
	}
	s.directory, s.Members = first.Snapshot, first.Epoch.Members
	for _, saved := range m { // group 0 comes first, and its directory vouches for the others
		x := &Survivor{Dir: datadir.GroupDir(dir, saved.Group), copied: datadir.GroupDir(work, saved.Group), check: check, group: s.directory.Group(saved.Group)}
		if err = directory.ErrUnproven; x.group != nil {
			x.stable, err = saved.Verify(first.Epoch.Config, x.group, auth.Ed25519{})
		}
		if err != nil {
			return advice.Refuse("take another backup", "%s: group %d has no valid certificate", dir, saved.Group)
		}
		if err := errors.Join(s.verifyGroup(x), x.close()); err != nil {
			return err
		}
		s.Survivors, s.Groups = append(s.Survivors, x), append(s.Groups, GroupState{saved.Group, x.stable.Checkpoint, saved.Ranges, filepath.Join(x.copied, datadir.RowsDir)})
	}
	if s.Newest, s.State = s.Survivors[0], s.Groups[0].State; s.machine == nil {
		return nil
	}
	return check.Refusal()
}

// errMoving reports a state with rows that its group does not serve. After a restore they
// would mix with those of a later move.
var errMoving = errors.New("keyspaces were moving")

func (s *Salvaged) verifyGroup(x *Survivor) error {
	if x.copied != x.Dir {
		if err := datadir.CopyDir(filepath.Join(x.copied, datadir.RowsDir), filepath.Join(x.Dir, datadir.RowsDir)); err != nil {
			return err
		}
	}
	o, err := x.openStore(s.Genesis)
	if err != nil {
		return err
	}
	if err := x.seal("take another backup"); err != nil {
		return err
	}
	if x.remains.Plane().State().Status.Phase != directory.Clean {
		return advice.Refuse("take another backup", "%s: %w", x.Dir, errMoving)
	}
	s.protocol = max(s.protocol, x.remains.Protocol()) // an upgrade may have come between two groups
	if x.check.Owner.Kind == "" {
		err = x.check.Inspect(o, noLog())
	}
	if err != nil || x.group.ID != 0 {
		return err
	}
	return s.readDirectory(x.remains)
}
