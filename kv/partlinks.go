package kv

import (
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/twophase"
)

// PartLinks returns for how many other keyspaces an operation waits if it is a Prepare, and otherwise 0.
// Replicas ask this of every operation before they order it, so it reads nothing beyond the manifest.
func (Machine) PartLinks(keyspace, op []byte) int {
	if m, ok := manifestOf(op); ok {
		return m.Links(string(keyspace))
	}
	return 0
}

// PartWidth returns how many keyspaces the transaction of a Prepare spans, and 0 for any other operation.
func (Machine) PartWidth(op []byte) int {
	if m, ok := manifestOf(op); ok {
		return len(m.Parts)
	}
	return 0
}

func manifestOf(op []byte) (*twophase.Manifest, bool) {
	r := wire.NewReader(op)
	code := r.U8()
	if code == opInShard {
		r.Bool()
		code = r.U8()
	}
	if code == opAsOf {
		r.Raw(len(As{}.Salt))
	}
	if code == opAs || code == opAsOf {
		r.Bytes(MaxName)
		code = r.U8()
	}
	if code == opTicketedPrepare {
		r.U64()
		r.Bool()
	} else if code != opPrepare {
		return nil, false
	}
	return twophase.DecodeManifest(r.Bytes(twophase.MaxManifest))
}
