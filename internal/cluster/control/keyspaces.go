package control

import (
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
)

// TagListKeyspaces is the tag of a ListKeyspaces.
const TagListKeyspaces = 20

// ListKeyspaces asks a group for the keyspaces that it serves and the sender may read.
// Unlike other operations it returns a KeyspacePage. It also works as an unordered read.
type ListKeyspaces struct {
	From wire.Digest // the first hash
	Only bool        // no other hash
}

func (*ListKeyspaces) Tag() uint8 { return TagListKeyspaces }

func (x *ListKeyspaces) Code(c *codec.Coder) {
	codec.Hash(&x.From, c)
	c.Bools(&x.Only)
}

// DiskFull is the state that a replica reports to a probe while it rejects writes.
const DiskFull = "its disk is full; it rejects writes"

// DisksFull is the cause of a request that has timed out because of full disks. Its withdrawal
// was not ordered either, so it stays a timeout without an Err: the outcome is unknown.
const DisksFull = "no space: the disks of too many replicas are full, and the request has timed out"
