package proof

import (
	"errors"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/internal/codec"
	"github.com/tagma-db/tagma/internal/control"
	"github.com/tagma-db/tagma/internal/directory"
	"github.com/tagma-db/tagma/pbft"
)

// ErrLineage reports keys that do not follow from the genesis.
var ErrLineage = errors.New("the keys that signed the checkpoint do not follow from this genesis")

// Lineage derives an epoch of a group from the genesis.
type Lineage struct {
	Group    uint64
	Origin   control.Route      // proves the group's row, unless the genesis names the group
	Closings directory.Closings // of the group, from its first epoch
}

func (l *Lineage) code(c *codec.Coder) {
	codec.Numbers(c, &l.Group)
	l.Origin.Code(c)
	l.Closings.Code(c)
}

// Config returns the last epoch, given version 0 of the directory at the first epoch.
func (l *Lineage) Config(genesis *directory.Copy, v auth.Verifier) (*pbft.Config, error) {
	first := genesis.Epoch
	if l.Group != 0 {
		row := l.row(genesis, v)
		if row == nil {
			return nil, ErrLineage
		}
		first = row.Origin.Epoch(first.Config, l.Group)
	}
	last := first.Follow(l.Closings, v)
	if len(last.Chain) != len(l.Closings.List) {
		return nil, ErrLineage
	}
	return last.Config, nil
}

func (l *Lineage) row(genesis *directory.Copy, v auth.Verifier) *directory.Group {
	if len(l.Origin.Rows) != 1 {
		return genesis.Group(l.Group)
	}
	p, row := &l.Origin.Rows[0], new(directory.Group)
	stamp, err := l.Origin.Certificate.Stamp(genesis.Epoch.Follow(l.Origin.Closings, v).Config, v)
	if err != nil || p.Row.Key != directory.GroupRow(l.Group) || !p.Verify(stamp.Root) || codec.Decode(p.Row.Value, row) != nil {
		return nil
	}
	return row
}

// Receipt is the evidence in a receipt file.
type Receipt struct {
	Query control.Query
	Paged bool // the operation is a kv.Range, from which those of the pages follow
	Pages []Page
}

// Page is one proof of a Receipt.
type Page struct {
	Lineage *Lineage // nil: that of the page before
	Proof   Proof
}

// Code implements codec.Value.
func (r *Receipt) Code(c *codec.Coder) {
	r.Query.Code(c)
	c.Bools(&r.Paged)
	codec.List(c, &r.Pages, 1<<16, func(p *Page, c *codec.Coder) {
		has := p.Lineage != nil
		if c.Bools(&has); has {
			if c.Reading() {
				p.Lineage = new(Lineage)
			}
			p.Lineage.code(c)
		}
		p.Proof.Code(c)
	})
	c.Require(len(r.Pages) > 0 && r.Pages[0].Lineage != nil && r.Query.Receipt)
}
