package recovery

import (
	"errors"
	"slices"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/host"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/node/internal/datadir"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/placement"
)

// A Source yields a verified state. It makes its working copies in the empty directory
// work, which must outlive the state, and leaves them closed.
type Source func(work string) (*State, error)

// State is the verified state of a cluster, or of one group, in working copies of its stores.
type State struct {
	genesis   *client.Genesis
	members   *placement.Configuration // that the first of parts had last
	directory *directory.Snapshot      // in group 0's state; nil without that group
	protocol  int
	parts     []part // ascending by group
	proof     proof  // nil unless quorums have certified all parts
	complete  bool   // no write that the cluster has acknowledged is missing

	// Where it came from, which only the result tells. See Salvaged.
	survivors []*Survivor
	newest    *Survivor
	over      bool
	partial   bool
	lossy     []uint64
	unproven  []uint64
	empty     []uint64        // the groups in which ranges start without their data
	merged    pbft.Checkpoint // of group 0 before its part was rebuilt; zero if it was not
}

// part is the state of one group.
type part struct {
	GroupState
	ranges directory.Ranges // that it owns; nil if the source cannot tell
	store  *store
}

// part returns the state of a group, which is zero if there is none.
func (s *State) part(group uint64) part {
	if at := slices.IndexFunc(s.parts, func(p part) bool { return p.Group == group }); at >= 0 {
		return s.parts[at]
	}
	return part{}
}

// readDirectory takes the directory from group 0's state. Under protocol 1 it follows from the genesis.
func (s *State) readDirectory(r *host.Remains) error {
	if state := r.Plane().State(); state != nil {
		s.directory = state.Directory(r.Plane().Env())
	} else if first, err := files.FirstDirectory(s.genesis, nil); err != nil {
		return err
	} else {
		s.directory = first.Snapshot
	}
	s.protocol = r.Protocol()
	return nil
}

// takeWhole accepts the only part, whose store is open, as the state of the whole cluster,
// if it is. Otherwise next is the operator's next step.
func (s *State) takeWhole(next string) error {
	p := &s.parts[0]
	if err := s.readDirectory(p.store.remains); err != nil {
		return err
	}
	p.ranges = directory.Everything()
	return requireOneGroup(s.directory, p.store.origin, next)
}

// What to do instead of reading a cluster of several groups from the directory of one node.
const (
	recoverByGroup = "restore an online backup, or use `tagma recover` with the surviving nodes"
	backUpOnline   = "back up the running cluster with `tagma backup BACKUP-DIR --dir CLUSTER` (in Go: node.BackupCluster)"
)

func requireOneGroup(s *directory.Snapshot, dir, next string) error {
	if len(s.LiveGroups()) > 1 {
		return advice.Refuse(next, "%s belongs to a cluster of several groups, and holds only a part of it", dir)
	}
	return nil
}

// stamp records in a node's directory which builds and which machine may open the state.
func (s *State) stamp(dir string) error {
	if err := files.RaiseLayout(dir); err != nil {
		return err
	}
	return errors.Join(s.machineCheck().Owner.Write(dir), files.Require(dir, datadir.ThisBuild(s.protocol)))
}

// machineCheck tells which machine the state belongs to, and which one the caller has named.
func (s *State) machineCheck() *datadir.MachineCheck { return s.parts[0].store.check }
