package control

import (
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// maxOrderedGenesis is the longest genesis that protocol 2 decodes within an operation. A
// Rebuild is refused anyway, but all builds must refuse it in the same words.
const maxOrderedGenesis = 1 << 20

// Code implements codec.Value.
func (s *Submit) Code(c *codec.Coder) {
	s.Proposal.Code(c)
	x, rebuild := s.Command.(*directory.Rebuild)
	c.Require(!rebuild || len(x.Genesis) <= maxOrderedGenesis)
	if c.Optional(s.Quiet) {
		c.Bools(&s.Quiet)
		c.Require(s.Quiet)
	}
}
