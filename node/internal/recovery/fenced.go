package recovery

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/server/multihost/salvage"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node/internal/datadir"
	"github.com/tagma-db/tagma/node/internal/workcopy"
)

// fenced is the source that reads what the remaining members of a condemned group have exported.
type fenced struct {
	genesis *client.Genesis
	group   *directory.Group
	machine machine.Machine

	fences   []directory.Signature
	homes    map[int]string // by surviving node: its directory, or "" for a copy
	replicas []*replica     // of those that had joined; the caller closes their stores
	lost     []string       // see losses
	unproven bool           // the state may be false
}

// add takes a node's fence, and a copy of its replica if it had one.
func (f *fenced) add(dir, work string) error {
	g, home := f.group, ""
	if _, err := files.ReadFormat(dir); err == nil {
		home, dir = dir, datadir.GroupDir(dir, g.ID)
	}
	export, id, err := datadir.ReadFence(filepath.Join(dir, datadir.FenceFile), g)
	if errors.Is(err, datadir.ErrBadFence) {
		return advice.Refuse("copy it again, or "+leaveOut, "%s is corrupt, or not from a member of group %d", filepath.Join(dir, datadir.FenceFile), g.ID)
	} else if err != nil {
		return advice.Refuse(fmt.Sprintf("if it is one of nodes %v, keep it running until it has, and try again", g.Seats.Nodes), "this node has not stopped group %d: %w", g.ID, err)
	}
	if next, _, err := datadir.ReadFence(filepath.Join(dir, datadir.NextFenceFile), g); err == nil {
		f.fences = append(f.fences, next.Fence)
	} else if !errors.Is(err, fs.ErrNotExist) {
		return advice.Refuse("copy it again, or "+leaveOut, "%s: %w", filepath.Join(dir, datadir.NextFenceFile), err)
	}
	if _, twice := f.homes[id]; twice {
		return advice.Refuse("name each survivor once", "%s is another directory of node %d", dir, id)
	}
	f.homes[id], f.fences = home, append(f.fences, export.Fence)
	if len(export.Records) == 0 && !slices.Contains(g.Origin.Members.Keys(), export.Fence.Key) {
		return nil // it had not joined
	}
	x := &workcopy.Store{Origin: dir, Dir: work, Genesis: f.genesis, Group: g}
	if x.Check, err = datadir.NewMachineCheck(dir, f.machine); err != nil {
		return err
	}
	if err := x.CopyRows(); err != nil {
		return err
	}
	r := &replica{store: x, key: export.Fence.Key, records: export.Records, report: &workcopy.Survivor{Dir: dir, Node: id}}
	f.replicas = append(f.replicas, r)
	return nil
}

// state merges the logs, and checks the rows of the result.
func (f *fenced) state() (salvage.Recovered, error) {
	if err := replayAll(f.replicas); err != nil {
		return salvage.Recovered{}, err
	}
	s, own, err := mergeAny(f.group, f.replicas, merge)
	f.lost = losses(f.replicas, s)
	if own.Usable() {
		f.unproven = len(s.Unproven) > 0
		if err := own.Remains.Check(); err != nil {
			return own, advice.Refuse(leaveOut, "the rows of %s are corrupt: %w", s.Parts[0].Store.Origin, err)
		}
	}
	return own, err
}

func (f *fenced) stores() (all []*workcopy.Store) {
	for _, r := range f.replicas {
		all = append(all, r.store)
	}
	return all
}
