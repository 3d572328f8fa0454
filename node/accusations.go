package node

// A replica's evidence pool accuses a key in a seat, so it forgets a liar that rotates its key, is
// evicted or drained, and it goes when the holder leaves the group. Accusations outlast all that:
//
//  1. When a replica records signed evidence, the process keeps the first item against each node
//     in a file outside the group's directory, and notes whether the accused key was still current.
//  2. It follows the node through each version of the cluster directory, also to keys that the
//     node gives itself.
//  3. It deletes the file when operators remove the node, or give it a new key. The directory records that
//     (directory/replacement.go), so it also works if this node was down meanwhile.
//
// For example, node 2 equivocates, wipes its disk and rejoins under a new key. Nodes 0, 1 and 3
// still accuse it, and `tagma status` believes f+1 of them, until `tagma node replace 2`.

import (
	"cmp"
	"log/slog"
	"path/filepath"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/node/internal/datadir"
)

// A proof of up to smallProof bytes is always kept. Larger ones share largeProofs bytes, so that
// all accusations fit into one frame. An accusation is kept even if its proof is not.
const (
	smallProof  = 16 << 10
	largeProofs = message.MaxEvidence
)

// accusations is what this node keeps against others. The loop lock guards it.
type accusations struct {
	list  []control.Accusation // by ascending node; at most control.MaxAccusations
	filer *filer               // nil: they are kept in memory only
	log   *slog.Logger
	full  bool // the limit was logged
}

// openAccusations reads the files, and removes the invalid ones. It does not fail, because a
// node must start without them.
func openAccusations(fsys storage.FS, dir string, s *directory.Snapshot, log *slog.Logger) *accusations {
	k := &accusations{log: log}
	files, err := storage.OpenFiles(fsys, filepath.Join(dir, datadir.AccusationsDir))
	if err == nil {
		f := newFiler(files, log)
		err = files.Each(2*message.MaxEvidence, func(name string, data []byte) {
			var a control.Accusation
			if codec.Decode(data, &a) != nil || datadir.AccusationFile(a.Node) != name || !k.insert(&a) {
				log.Warn("removed an invalid accusation file", "file", name)
				f.remove(name)
			}
		})
		k.filer = f
		go f.run()
	}
	if err != nil {
		log.Warn("cannot read the accusations against other nodes", "error", err)
	}
	k.follow(s)
	return k
}

func (k *accusations) find(node int) (at int, found bool) {
	return slices.BinarySearchFunc(k.list, node, func(a control.Accusation, node int) int { return cmp.Compare(a.Node, node) })
}

// insert adds an accusation against a node that has none, and drops its proof if that does not fit.
func (k *accusations) insert(a *control.Accusation) bool {
	at, found := k.find(a.Node)
	if found || len(k.list) == control.MaxAccusations {
		return false
	}
	large := len(a.Proof)
	for _, other := range k.list {
		if len(other.Proof) > smallProof {
			large += len(other.Proof)
		}
	}
	if len(a.Proof) > smallProof && large > largeProofs {
		a.Proof = nil
	}
	k.list = slices.Insert(k.list, at, *a)
	return true
}

// add takes an item that a replica has verified against a key of node n, as s has it.
func (k *accusations) add(s *directory.Copy, n *directory.Node, key auth.PublicKey, e *message.Evidence, wallMillis int64) {
	late := n.Key != key || n.Destroyed()
	if n.State == directory.Removed || s.Replaced(key) || n.ReplacedSince(key, -1) {
		return
	}
	if at, found := k.find(n.ID); found {
		if late || !k.list[at].Late {
			return
		}
		k.list = slices.Delete(k.list, at, at+1)
	}
	a := control.Accusation{Node: n.ID, Group: e.Frames[0].Group, Epoch: e.Frames[0].Epoch, Seat: e.Culprit, Charge: e.Charge, ID: e.ID(), Late: late,
		Time: wallMillis, Proof: e.Encode(), Version: s.Version, Key: n.Key, Renewals: n.Renewals}
	if k.insert(&a) {
		k.submit(filing{name: datadir.AccusationFile(a.Node), data: codec.Encode(&a)})
	} else if !k.full {
		k.full = true
		k.log.Warn("too many nodes are accused to keep another; replace or remove them", "limit", control.MaxAccusations, "node", n.ID)
	}
}

// follow takes a new version of the directory.
func (k *accusations) follow(s *directory.Snapshot) {
	var kept []control.Accusation
	for _, a := range k.list {
		if a.Ended(s) {
			k.submit(filing{remove: []string{datadir.AccusationFile(a.Node)}})
			continue
		}
		if n := s.Node(a.Node); n != nil && s.Version > a.Version && (n.Key != a.Key || n.Renewals != a.Renewals) {
			a.Version, a.Key, a.Renewals = s.Version, n.Key, n.Renewals
			k.submit(filing{name: datadir.AccusationFile(a.Node), data: codec.Encode(&a)})
		}
		kept = append(kept, a)
	}
	k.list = kept
}

func (k *accusations) submit(job filing) {
	if k.filer != nil && !k.filer.submit(job) {
		k.log.Warn("a change to the accusations is kept in memory only: the disk is slow")
	}
}

// report answers control.GetAccusations. Only operators get the proofs that are large, or that
// may contain clients' values.
func (k *accusations) report(operator bool) *control.Accusations {
	list := slices.Clone(k.list)
	for i, a := range list {
		if !operator && (len(a.Proof) > smallProof || a.Charge == message.ChargeBatch) {
			list[i].Proof = nil
		}
	}
	return &control.Accusations{List: list}
}

// close returns once all changes are written.
func (k *accusations) close() {
	if k != nil && k.filer != nil {
		k.filer.close()
	}
}

// count returns how many nodes this one vouches to have lied.
func (k *accusations) count() int {
	return len(slices.DeleteFunc(slices.Clone(k.list), func(a control.Accusation) bool { return a.Late }))
}

func collectLiars(all series, accused int, s *directory.Snapshot) {
	convicted, seats := 0, 0
	for _, n := range s.Nodes {
		if s.Convicted(n.ID) {
			convicted, seats = convicted+1, seats+len(n.Groups)
		}
	}
	all.gauge("tagma_accused_nodes", "Nodes against which this one keeps a proof, until an operator deals with them.", float64(accused))
	all.gauge("tagma_convicted_nodes", "Nodes that are convicted of lying, until an operator deals with them.", float64(convicted))
	all.gauge("tagma_convicted_replicas", "Replicas that convicted nodes still hold.", float64(seats))
}
