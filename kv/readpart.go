package kv

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/twophase"
)

const opReadPart = 88

// ReadPart is one keyspace's part of a transaction across keyspaces that only reads. It takes no
// locks, but waits for the write locks on its keys. Programs use it through Client.Transact and
// Table.Txn of package client. It needs protocol version 4.
type ReadPart struct {
	Part Txn // as in a Prepare, without puts and deletes
	// Since is 0 to read, which is answered with a PrepareReply. Otherwise it is the revision of that
	// answer, and the reply is a TxnReply that has Succeeded if no key of Part can have changed since.
	Since int64
}

// Encode implements Op.
func (op ReadPart) Encode() []byte { return encoded(op) }

func (op ReadPart) encode(w *wire.Writer) {
	w.U8(opReadPart)
	w.I64(op.Since)
	op.Part.encode(w)
}

func (d *decoder) readPart() Op {
	op := ReadPart{Since: d.I64(), Part: d.flatTxn()}
	if op.Since < 0 || !ReadOnly(op.Part) {
		d.Fail()
	}
	return op
}

func (s *store) readPart(op ReadPart) (Reply, Code) {
	if s.left = s.txnRows(op.Part); s.left < 0 {
		return nil, CodeTooManyRows
	}
	if op.Since != 0 {
		return TxnReply{Succeeded: s.unchangedSince(op.Since, lockedKeys(op.Part))}, CodeOK
	}
	return s.previewPart(op.Part)
}

// unchangedSince reports whether the history proves that none of some keys was written after a
// revision [I21]. A restore or a deletion compacts the history, and a recovery skips revisions.
func (s *store) unchangedSince(revision int64, keys []twophase.Key) bool {
	if revision < s.compacted || revision > s.revision || s.skipped(revision) {
		return false
	}
	return !slices.ContainsFunc(keys, func(k twophase.Key) bool { return s.lastWrite(k.Name) > revision })
}

// keyUnchanged judges UnchangedSince. Unlike unchangedSince, it survives a compaction if the key exists.
func (s *store) keyUnchanged(key []byte, revision int64) bool {
	if revision > s.revision || s.revision > 1 && revision < s.lineage().generation {
		return false
	}
	last, exists := int64(0), false
	pending := s.pending().affecting(Key(key), s.revision)
	s.left -= patience
	s.scan(at(stem(key), s.revision), past(stem(key)), func(name []byte, value func() []byte) bool { // an indexed read may have later rows
		stem, mod, sub, kind := splitVersion(name)
		if last, exists = mod, kind != kindTombstone; exists {
			if deletion := pending.covering(row{stem, mod, sub, kind, nil, value, 0}); deletion != nil {
				last, exists = deletion.next.revision, false
			}
		}
		return false
	})
	return last <= revision && (exists || revision >= s.compacted)
}

// lastWrite returns the revision of a key's last put or delete, or 0 if the history has none.
func (s *store) lastWrite(key []byte) int64 {
	r, stored := s.newestStored(key)
	if !stored {
		return r.mod // of the tombstone
	}
	if deletion := s.pending().covering(r); deletion != nil {
		return deletion.next.revision
	}
	return r.mod
}
