package kv

import (
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/wire"
)

// PartLinks returns for how many other keyspaces an operation waits if it is a Prepare, and otherwise 0.
// Replicas ask this of every operation before they order it, so it reads nothing beyond the manifest.
func (Machine) PartLinks(keyspace, op []byte) int {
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
		return 0
	}
	m, ok := twophase.DecodeManifest(r.Bytes(twophase.MaxManifest))
	if !ok {
		return 0
	}
	return m.Links(string(keyspace))
}
