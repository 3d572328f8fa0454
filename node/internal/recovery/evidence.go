package recovery

// Evidence is signed for one cluster and names keys that a migration replaces, so the new nodes cannot verify it.
// A liar must not come out of a migration with a clean record all the same. Each new node therefore gets:
//
//  1. its host's evidence and accusations as they were, in predecessors/ID, with the genesis and the
//     directory that `tagma evidence verify` needs;
//  2. an accusation against the successor of each node that its host had accused, or that was convicted.
//
// For example, nodes 0, 1 and 3 hold evidence that node 2 has equivocated. Their successors accuse the new node 2,
// and `tagma status` believes f+1 of them until an operator replaces it. A conviction cannot stand in the new
// directory, because the rules by which that is founded end it (directory.Inherit).

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/node/internal/datadir"
)

// evidenceCarrier takes what the old nodes have held against each other into a migrated cluster.
type evidenceCarrier struct {
	old      firstState
	founding *directory.Founding // of the new cluster
	pardoned []string            // addresses
}

// successor returns the new ID of an old node, or -1. It is the node at the same address, or
// else the one with the same ID if that has a new address.
func (c evidenceCarrier) successor(old int) int {
	if c.old.Directory.Node(old) == nil || c.old.Directory.Node(old).State == directory.Removed {
		return -1
	}
	nodes, address := c.founding.Nodes, c.old.formerNode(old).Address
	if id := slices.IndexFunc(nodes, func(n directory.Identity) bool { return n.Address == address }); id >= 0 || old >= len(nodes) {
		return id
	}
	if _, known := c.old.lastAt()[nodes[old].Address]; known {
		return -1
	}
	return old
}

// carry completes the directory of one new node. It can be repeated.
func (c evidenceCarrier) carry(dir string, id int) error {
	var held []control.Accusation // with the old IDs
	for _, x := range c.old.Directory.Convictions() {
		if x.Stands() {
			held = append(held, control.Accusation{Node: x.Node, Group: x.Group, Charge: x.Charge, ID: x.Proof, Time: x.Time})
		}
	}
	for _, x := range c.old.Survivors {
		if c.successor(x.Node) != id {
			continue
		}
		own, err := c.archive(dir, x.Dir)
		if err != nil {
			return err
		}
		held = append(held, own...)
	}
	for _, a := range slices.Backward(held) { // the first against a node stays
		if !c.translate(&a) || a.Node == id {
			continue
		}
		if err := writeInto(filepath.Join(dir, datadir.AccusationsDir), datadir.AccusationFile(a.Node), codec.Encode(&a)); err != nil {
			return err
		}
	}
	return nil
}

// translate makes an accusation name the successor of its node, in one of its new seats. It reports whether there is one.
func (c evidenceCarrier) translate(a *control.Accusation) bool {
	id := c.successor(a.Node)
	if id < 0 || c.founding.Nodes[id].Address != c.old.formerNode(a.Node).Address || slices.Contains(c.pardoned, c.founding.Nodes[id].Address) {
		return false // another host has not lied
	}
	groups := slices.DeleteFunc(slices.Clone(c.founding.Groups), func(g directory.FoundingGroup) bool { return !slices.Contains(g.Nodes, id) })
	if len(groups) == 0 {
		return false
	}
	g := groups[max(0, slices.IndexFunc(groups, func(g directory.FoundingGroup) bool { return g.ID == a.Group }))]
	*a = control.Accusation{Node: id, Group: g.ID, Seat: slices.Index(g.Nodes, id), Charge: a.Charge, ID: a.ID, Late: a.Late, Time: a.Time, Key: c.founding.Nodes[id].Key}
	return true
}

// archive copies an old node's evidence and accusations into the directory of its successor, and returns whom they accuse.
func (c evidenceCarrier) archive(dir, from string) (held []control.Accusation, _ error) {
	place, known := files.PredecessorDir(dir, c.old.Genesis.ID()), c.old.Directory
	saved, err := files.ReadDirectory(from, c.old.Genesis)
	if err != nil {
		return nil, err
	}
	if err = files.WriteEpochs(place, saved.Epoch.Chain); err == nil && saved.Version > 0 { // the genesis is there already
		err = files.WriteDirectory(place, saved.Export())
	}
	if err != nil {
		return nil, err
	}
	err = copyEach(filepath.Join(place, datadir.AccusationsDir), filepath.Join(from, datadir.AccusationsDir), func(data []byte) {
		if a := (control.Accusation{}); codec.Decode(data, &a) == nil && !a.Ended(known) {
			held = append(held, a)
		}
	})
	for _, g := range known.LiveGroups() {
		source := filepath.Join(datadir.GroupDir(from, g.ID), datadir.EvidenceDir)
		err = cmp.Or(err, copyEach(filepath.Join(place, datadir.EvidenceDir), source, func(data []byte) {
			e, err := message.DecodeEvidence(data)
			if err != nil || !e.Charge.Signed() || len(e.Frames) == 0 || e.Culprit < 0 || e.Culprit >= len(g.Seats.Nodes) {
				return
			}
			if e.Frames[0].Epoch == g.Seats.Members.Epoch { // in an earlier one, another node may have had the seat
				held = append(held, control.Accusation{Node: g.Seats.Nodes[e.Culprit], Group: g.ID, Charge: e.Charge, ID: e.ID(), Time: c.old.Oldest()})
			}
		}))
	}
	return held, err
}

// copyEach copies the files of a directory, which need not exist, and shows each to a function.
// It leaves out those that are too large to be valid, as a node does.
func copyEach(to, from string, visit func(data []byte)) error {
	const limit = 2 * message.MaxEvidence
	entries, err := os.ReadDir(from)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	for _, e := range entries {
		if info, err := e.Info(); err != nil {
			return err
		} else if !info.Mode().IsRegular() || info.Size() > limit {
			continue
		}
		data, err := files.ReadBounded(filepath.Join(from, e.Name()), limit)
		if err != nil {
			return err
		}
		if err := writeInto(to, e.Name(), data); err != nil {
			return err
		}
		visit(data)
	}
	return nil
}

// writeInto writes a file durably, and creates its directory if need be.
func writeInto(dir, name string, data []byte) error {
	if err := asowner.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return cmp.Or(files.ReplaceFile(filepath.Join(dir, name), data, 0o600), storage.SyncDir(storage.Disk(), filepath.Dir(dir)))
}
