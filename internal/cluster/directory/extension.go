package directory

import (
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/machine"
)

// extensionRow holds the PolicyExtension, apart from the singleUseRow. Clients before protocol 4
// verify it, but do not decode it.
const extensionRow = "Q"

// PolicyExtension is the part of a Policy that protocol 4 adds. A genesis cannot name it,
// because clients of earlier releases must be able to read that.
type PolicyExtension struct {
	Quotas Quotas
	Logins machine.LoginPolicy
}

// Extended reports whether anything is set. Otherwise the extension has no encoding.
func (x PolicyExtension) Extended() bool { return len(x.Quotas) > 0 || x.Logins.Generation != 0 }

// Code implements codec.Value.
func (x *PolicyExtension) Code(c *codec.Coder) {
	codec.List(c, &x.Quotas, MaxQuotas, (*Quota).Code)
	if l := &x.Logins; c.Optional(l.Generation != 0) {
		codec.Numbers(c, &l.TTLMillis, &l.Generation)
		c.Require(l.Generation > 0 && (l.TTLMillis == 0 || l.TTLMillis >= minLoginTTL && l.TTLMillis <= maxLoginTTL))
		if c.Optional(l.SingleUseOnly) {
			c.Bools(&l.SingleUseOnly)
			c.Require(l.SingleUseOnly)
		}
	}
	c.Require(x.Extended())
}

func decodeExtension(raw []byte) PolicyExtension {
	return *cmp.Or(decodeRow[PolicyExtension](raw), new(PolicyExtension))
}

// Extension returns that of the policy, without decoding the rest.
func (d *Directory) Extension() PolicyExtension { return decodeExtension(d.encodedExtension()) }

// encodedExtension is nil if nothing is set.
func (d *Directory) encodedExtension() []byte {
	return slices.Concat(d.peek(extensionRow), d.peek(singleUseRow))
}

func (d *Directory) putExtension(x PolicyExtension) {
	var encoded, singleUse []byte
	if x.Extended() {
		encoded = codec.Encode(&x)
	}
	if last := len(encoded) - 1; x.Logins.SingleUseOnly {
		encoded, singleUse = encoded[:last:last], encoded[last:]
	}
	for _, r := range []Row{{Key: extensionRow, Value: encoded}, {Key: singleUseRow, Value: singleUse}} {
		if r.Value != nil || d.peek(r.Key) != nil {
			d.changed[r.Key] = r.Value
		}
	}
}

// InheritExtension gives the first directory of a recovered cluster the extension of the old one.
func (d *Directory) InheritExtension(old PolicyExtension) {
	if old.Extended() && protocol.Has(d.Protocol(), protocol.SharedQuotas) {
		old.Logins.SingleUseOnly = old.Logins.SingleUseOnly && protocol.Has(d.Protocol(), protocol.SingleUseLogins)
		p := d.Policy()
		p.Number, p.PolicyExtension = p.Number+1, old
		p.Confirm = p.Number
		d.putPolicy(p)
	}
}
