package local

import (
	"bytes"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/host/exec"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

const (
	// MaxRenewalBytes bounds a request that counts as a renewal.
	MaxRenewalBytes = 1 << 10
	// A renewal can be expensive, because its user must have the right to write every key of the lease.
	// After one with more extra work than costlyRenewal, those of its key are ordinary requests for costlyMillis.
	costlyRenewal = 1 << 12
	costlyMillis  = 60_000
)

// FitsRenewal reports whether a request is short enough for a renewal. The path of a shared signature does
// not count, because its length depends on what else the client happens to send.
func FitsRenewal(f *wire.Frame) bool { return wire.SignedOverhead+len(f.Body) <= MaxRenewalBytes }

// Renews reports whether a request only renews leases, and is likely to be cheap. It may then wait for
// a shared slot, and need not wait for its client's share. No result depends on it.
func (p *Policy) Renews(q *message.Request) bool {
	m, renews := p.x.Machine.(interface{ Renews(op []byte) bool })
	renews = renews && q.Count > 0 && FitsRenewal(q.Frame()) && !bytes.Equal(q.Keyspace, pbft.ClusterKeyspace)
	if renews {
		q.Each(func(op []byte) { renews = renews && m.Renews(op) })
	}
	return renews && p.x.Position().Time >= p.costlyUntil[q.Client]
}

// noteRenewal learns from the extra work of a request.
func (p *Policy) noteRenewal(u *exec.Use) {
	if u.Extra > costlyRenewal && p.Renews(u.Request) {
		p.costlyUntil[u.Client] = p.x.Position().Time + costlyMillis
	}
}
