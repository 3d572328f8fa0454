package kv

import (
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// Replay writes changes as they were made elsewhere, with their revisions, so that a
// keyspace of another cluster or of an etcd goes on here. Watchers see them like others,
// and their writer is the client that sends the Replay.
type Replay struct {
	Events   []Event // all of later revisions than the present one, ascending; Prev and Writer are nil
	Revision int64   // that the keyspace has afterwards, not below the last event's
}

// maxRevision leaves room for all changes that may ever come.
const maxRevision = 1 << 62

// checkReplay finds what a store could not have written.
func (s *store) checkReplay(op Replay) Code {
	last, weights := s.revision, map[int64]uint32{}
	for i := range op.Events {
		e := &op.Events[i]
		switch {
		case e.KV.Mod <= s.revision || e.KV.Mod < last:
			return CodeOldRevision
		case !e.Deleted && (e.KV.Version < 1 || e.KV.Create < 1 || e.KV.Create > e.KV.Mod):
			return CodeMalformed
		}
		if last = e.KV.Mod; e.KV.Lease != 0 {
			weights[e.KV.Lease] += weigh(len(e.KV.Key))
			if l, ok := s.lease(e.KV.Lease); !ok {
				return CodeLeaseNotFound
			} else if !protocol.Has(s.protocol, protocol.LargeOperations) && l.weight+weights[e.KV.Lease] > maxHeld {
				return CodeLeaseFull
			}
		}
	}
	switch {
	case op.Revision > maxRevision:
		return CodeMalformed
	case op.Revision < last:
		return CodeOldRevision
	}
	return CodeOK
}

// replay has the cost and the bounds of as many puts.
func (s *store) replay(op Replay) (Reply, Code) {
	if code := s.checkReplay(op); code != CodeOK {
		return nil, code
	}
	s.expectKeys(len(op.Events))
	for i := range op.Events {
		e := &op.Events[i]
		if s.revision != e.KV.Mod-1 {
			s.revision, s.changes = e.KV.Mod-1, 0
		}
		s.finishDelete(e.KV.Key)
		if was := s.before(e.KV.Key); e.Deleted {
			s.remove(e.KV.Key, was)
		} else {
			s.write(&e.KV, was)
		}
	}
	s.revision, s.changes = op.Revision, 0
	return CompactReply{}, CodeOK
}

func (op Replay) encode(w *wire.Writer) {
	w.U8(opReplay)
	encodeEvents(w, op.Events)
	w.I64(op.Revision)
}

func (d *decoder) replay() Op {
	op := Replay{Events: d.events(eventDeleted | eventPrev), Revision: d.I64()}
	for i := range op.Events {
		if op.Events[i].Prev != nil {
			d.Fail()
		}
	}
	return op
}
