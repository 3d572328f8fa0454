package control

import (
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// Enable starts an upgrade from protocol 2 or later. Only group 0 executes it. Without
// Consents, and sent to a member as an unordered read, it asks for that member's consent.
type Enable struct {
	Proposal directory.Proposal // of a directory.Upgrade.Command
	Consents [][]byte           // of every member, by seat
	Spare    codec.Spare
}

// TagEnable is the tag of an Enable.
const TagEnable = 22

// Tag implements Op.
func (*Enable) Tag() uint8 { return TagEnable }

// Code implements codec.Value.
func (x *Enable) Code(c *codec.Coder) {
	x.Proposal.Code(c)
	codec.List(c, &x.Consents, quorum.MaxN, func(b *[]byte, c *codec.Coder) { c.Bytes(b, auth.SignatureSize) })
	x.Spare.Code(c)
	c.Require(x.Upgrade() != nil && x.Upgrade().Command().Tag() == x.Proposal.Command.Tag())
}

// Upgrade returns the proposal's command, which is never nil in a decoded Enable.
func (x *Enable) Upgrade() *directory.Upgrade { return directory.UpgradeOf(x.Proposal.Command) }

// Support tells group 0 that the sender has marked its data directory for an upgrade.
// A node repeats it until the directory records that.
type Support struct{ directory.Upgrade }

// Tag implements Message.
func (*Support) Tag() uint8 { return 60 }
