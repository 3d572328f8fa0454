package directory

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// MaxHold bounds how long one request of a backup holds off moves, in milliseconds.
const MaxHold = 60_000

// KeepHold makes Hold change nothing. Before protocol 4 it counts as MaxHold.
const KeepHold = 1<<32 - 1

// Hold keeps moves from starting for some milliseconds from now; 0 lets them start again.
func (d *Directory) Hold(millis uint64) {
	if millis == KeepHold && protocol.Has(d.Protocol(), protocol.StagedRestores) {
		return
	}
	d.editHead(func(h *Head) {
		if h.HoldUntil = 0; millis > 0 {
			h.HoldUntil = d.now + int64(min(millis, MaxHold))
		}
	})
}

// MayBackUp reports whether a key may fetch the whole state. An operator who needs no
// other signature may, because it could grant that right to any key.
func (p *Policy) MayBackUp(key auth.PublicKey) bool {
	return p.Client(key).Has(Backup) || p.Threshold == 1 && slices.Contains(p.Operators, key)
}

// Manifest lists the certified states of an online backup, ascending from group 0.
type Manifest []Saved

// Saved is one group's entry in a Manifest.
type Saved struct {
	Group       uint64
	Ranges      Ranges
	Closings    Closings // since the group's first epoch
	Certificate Certificate
}

// Code implements codec.Value.
func (m *Manifest) Code(c *codec.Coder) {
	codec.List(c, m, MaxNodes, func(x *Saved, c *codec.Coder) {
		codec.Numbers(c, &x.Group)
		x.Ranges.Code(c)
		x.Closings.Code(c)
		x.Certificate.Code(c)
	})
}

// ErrCoverage reports groups among which a keyspace would be missing or doubled.
var ErrCoverage = errors.New("the groups do not cover the hash space exactly once")

// tile reports whether ranges in any order contain each position exactly once.
func tile(all Ranges) bool { return all.Size() == Space && all.Union(nil).Size() == Space }

// Check refuses a manifest whose certificates do not claim each keyspace exactly once.
// Saved.Verify checks their signatures.
func (m Manifest) Check() error {
	var all Ranges
	for i, x := range m {
		if i == 0 && x.Group != 0 || i > 0 && x.Group <= m[i-1].Group {
			return errors.New("the groups do not ascend from group 0")
		}
		if x.Certificate.Summary().Served != x.Ranges.Digest() {
			return fmt.Errorf("group %d has certified other ranges than the listed ones", x.Group)
		}
		all = append(all, x.Ranges...)
	}
	if !tile(all) {
		return ErrCoverage
	}
	return nil
}

// Verify returns the checkpoint, if it was certified in or after the epoch that g records.
func (x *Saved) Verify(cluster *message.Config, g *Group, v auth.Verifier) (*message.Stable, error) {
	e := g.Origin.Epoch(cluster, g.ID).Follow(x.Closings, v)
	if !g.Precedes(e) || x.Certificate.Epoch != e.Config.Epoch {
		return nil, ErrUnproven
	}
	return x.Certificate.Verify(e.Config, v)
}

// Precedes reports whether a chain of closings passes through the recorded members.
// One that does not is outdated, or was forged with retired keys.
func (g *Group) Precedes(e *Epoch) bool {
	recorded := g.Seats.Members.Epoch
	return recorded == 0 || recorded <= e.Config.Epoch && sha256.Sum256(e.Chain[recorded-1].Next) == g.Seats.Members.Digest()
}
