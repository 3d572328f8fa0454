package salvage

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/server/multihost"
)

// Offer is what a survivor hands over besides its state.
type Offer struct {
	multihost.Export                       // of the key that had the seat
	NextFence        []directory.Signature // of its next key, if it was rotating; at most one
	Closings         directory.Closings    // from the first epoch on
	Holds            uint64                // the slot of the Point whose state it serves; 0: none
	Spare            codec.Spare           // see fragments
}

// maxRecords keeps tiny records from taking many times their size in memory. Those of a correct
// replica average more than 64 bytes.
const maxRecords = control.MaxExport / 64

// Code implements codec.Value.
func (x *Offer) Code(c *codec.Coder) {
	x.Fence.Code(c)
	codec.List(c, &x.Records, maxRecords, func(record *[]byte, c *codec.Coder) { c.Bytes(record, control.MaxExport) })
	codec.List(c, &x.NextFence, 1, (*directory.Signature).Code)
	x.Closings.Code(c)
	codec.Numbers(c, &x.Holds)
	x.Spare.Code(c)
	c.Require(x.Closings.First == 0)
}

// fragments reports whether the survivor serves the rest of a damaged store, and the slot that this
// has saved, or 0. The slot begins Spare.
func (x *Offer) fragments() (slot message.Seq, ok bool) {
	r := wire.NewReader([]byte(x.Spare))
	slot = message.Seq(r.U64())
	return slot, r.Err() == nil
}

// Log returns the part that Read takes.
func (x *Offer) Log() Log { return Log{x.Closings.List, x.Records} }

// Donor answers the new members of a condemned group from one survivor's data.
type Donor struct {
	offer  []byte
	digest wire.Digest
	serve  server // nil: it has only a log
}

// server answers a frame with a message.StateFetch in the name of a seat, or returns nil.
type server func(epoch *message.Config, seat int, fetch *wire.Frame) *wire.Frame

// NewDonor serves an offer and, unless it is nil, the state of a Point.
func NewDonor(offer Offer, state *host.Remains) (*Donor, error) {
	if state == nil {
		return newDonor(offer, nil, control.MaxExport)
	}
	offer.Holds = uint64(state.Executed())
	return newDonor(offer, state.Plane().Serve, control.MaxExport)
}

// NewDamagedDonor serves an offer and what is readable of a damaged store.
func NewDamagedDonor(offer Offer, rest *host.Fragments) (*Donor, error) {
	offer.Spare = codec.Spare(binary.BigEndian.AppendUint64(nil, uint64(rest.Slot())))
	return newDonor(offer, rest.Serve, control.MaxExport)
}

func newDonor(offer Offer, serve server, maxBytes int) (*Donor, error) {
	d := &Donor{serve: serve}
	if d.offer = codec.Encode(&offer); len(d.offer) > maxBytes {
		return nil, fmt.Errorf("the log has %d bytes, and at most %d are sent; use `tagma recover group`", len(d.offer), maxBytes)
	}
	d.digest = sha256.Sum256(d.offer)
	return d, nil
}

// Answer returns the answer to a packet, or nil.
func (d *Donor) Answer(p control.Packet) control.Message {
	switch m := p.Body.(type) {
	case *control.GetExport:
		size := uint64(len(d.offer))
		from := min(m.Offset, size)
		return &control.Export{Size: size, Digest: d.digest, Offset: from, Bytes: d.offer[from:min(from+control.ExportChunk, size)]}
	case *control.GetState:
		f, err := wire.Decode(m.Fetch)
		if err != nil || d.serve == nil {
			return nil
		}
		// The asker may know this state as the start of the next epoch, with other seats.
		epoch := &message.Config{Cluster: f.Cluster, Group: f.Group, Epoch: f.Epoch, Members: make([]auth.PublicKey, quorum.MaxN)}
		if blob := d.serve(epoch, int(p.Nonce%quorum.MaxN), f); blob != nil && len(blob.Raw()) <= control.MaxBlob {
			return &control.State{Blob: blob.Raw()}
		}
	}
	return nil
}
