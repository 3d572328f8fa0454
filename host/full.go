package host

import (
	"bytes"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/pbft"
)

// DiskFull says whether the disk is. While it is, or f+1 disks are, requests of clients
// that would write are not taken in here; what the others order is executed all the same,
// since the state follows from the order alone. A primary hands over. It
// reports whether that is new.
func (h *Host) DiskFull(full bool) (changed bool) {
	changed, h.full = full != h.full, full
	if changed && full {
		h.step(pbft.DiskStall{})
	}
	if changed {
		h.emptyDrops = 0
		h.step(pbft.LinkUp{Peer: pbft.ToAll}) // tells them
	}
	return changed
}

// Full implements pbft.Judge.
func (h *Host) Full() bool { return h.full }

// grows reports whether a request needs room: for what it writes, for its answer,
// or for its session where there is nothing to delete.
func (h *Host) grows(q *pbft.Request) (grows bool) {
	if bytes.Equal(q.Keyspace, pbft.ClusterKeyspace) {
		return false // it may be what brings a node with room
	}
	m, ok := h.o.Machine.(machine.Saver)
	tells := false
	q.Each(func(op []byte) {
		grows = grows || !ok || m.Grows(op)
		tells = tells || ok && m.Tells(op)
	})
	if grows || tells && h.hoards(q) {
		return true
	}
	grows = true
	(&tracked{store: h.rows}).scope(q.Keyspace, partMachine).Scan(nil, nil, func(_, _ []byte) bool {
		grows = false
		return false
	})
	return grows && !h.admitsDrop(q)
}

// maxEmptyDrops bounds the requests to drop an empty keyspace that a replica takes while
// disks are full. Each leaves a session and a tombstone, about 500 bytes.
const maxEmptyDrops = 4096

// admitsDrop lets a table's empty shards be locked when the table is deleted to make room.
func (h *Host) admitsDrop(q *pbft.Request) bool {
	m, drops := h.o.Machine.(interface{ Drops(op []byte) bool })
	drops = drops && q.Count == 1 && h.Protocol() >= protocol.V3 && h.emptyDrops < maxEmptyDrops
	q.Each(func(op []byte) { drops = drops && m.Drops(op) })
	if drops {
		h.emptyDrops++
	}
	return drops
}

// hoards reports whether the client's sessions in a keyspace keep more answers
// than one of them may.
func (h *Host) hoards(q *pbft.Request) bool {
	kept := uint64(0)
	lo := append([]byte{rowSession}, q.Client[:]...)
	h.read(q).Scan(lo, after(lo), func(_, value []byte) bool {
		kept += decodeSession(value).cached
		return true
	})
	return kept > h.o.Sessions.Cached
}
