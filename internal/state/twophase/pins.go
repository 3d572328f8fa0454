package twophase

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
)

// pin is the row of a lease that must not end, because prepared parts have locked keys of it.
type pin struct {
	holders  int64
	deadline int64  // the latest among all that have held it
	resume   []byte // for Machine.CommitPart when the last holder leaves; may be empty
	parts    holders
}

func (p *pin) Code(c *codec.Coder) {
	codec.Numbers(c, &p.holders, &p.deadline)
	c.Bytes(&p.resume, wire.MaxFrame)
	if c.Optional(len(p.parts) > 0) {
		p.parts.Code(c)
	}
}

func pinKey(lease int64) []byte { return binary.BigEndian.AppendUint64([]byte{rowPin}, uint64(lease)) }

func (l *Ledger) readPin(lease int64) (p pin) {
	if l.prepared == 0 {
		return p
	}
	if raw, ok := l.Rows.Get(pinKey(lease)); ok {
		codec.MustDecode(bytes.Clone(raw), &p)
	}
	return p
}

func (l *Ledger) pin(leases []int64, id ID) {
	for _, lease := range leases {
		p := l.readPin(lease)
		p.holders, p.deadline, p.parts = p.holders+1, max(p.deadline, id.Deadline), l.withHolder(p.parts, id)
		l.Rows.Set(pinKey(lease), codec.Encode(&p))
	}
}

func (l *Ledger) unpin(leases []int64, id ID) {
	for _, lease := range leases {
		p := l.readPin(lease)
		p.parts = p.parts.without(id)
		if p.holders--; p.holders > 0 {
			l.Rows.Set(pinKey(lease), codec.Encode(&p))
			continue
		}
		l.Rows.Delete(pinKey(lease))
		if len(p.resume) > 0 {
			l.Apply(p.resume, 0)
		}
	}
}

// Postpone reports whether parts pin a lease. If so, Machine.CommitPart gets resume when the last
// of them is decided, before its writes. l may be nil.
func (l *Ledger) Postpone(lease int64, resume []byte) bool {
	if l == nil {
		return false
	}
	p := l.readPin(lease)
	if p.holders > 0 {
		p.resume = resume
		l.Rows.Set(pinKey(lease), codec.Encode(&p))
	}
	return p.holders > 0
}

// AdmitLease is Admit for an operation on all keys of a lease, which waits while parts pin that.
// Its reservation is an empty range, so that it covers no key.
func (l *Ledger) AdmitLease(lease int64) bool {
	p, c := l.readPin(lease), Claim{Lo: pinKey(lease), Hi: pinKey(lease)}
	if p.holders == 0 {
		l.waiting.remove(c, l.Present)
		return true
	}
	if l.Time <= p.deadline+Window {
		l.waiting.add(c, l.Present)
	}
	l.UrgePins(lease)
	l.waited = true
	return false
}

// Reserved reports whether an operation waits in AdmitLease, so that no new part may pin the lease.
func (l *Ledger) Reserved(lease int64) bool {
	key := pinKey(lease)
	return slices.ContainsFunc(l.waiting, func(r reservation) bool {
		return r.lasts(l.Present) && bytes.Equal(r.lo, key) && bytes.Equal(r.hi, key)
	})
}
