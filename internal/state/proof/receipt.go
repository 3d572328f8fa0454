package proof

import (
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
)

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
