package sim

import (
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/storage"
)

// disk is a node's log as its host sees it: records wait in memory until a
// sync that takes virtual time has written them. What a process or a power
// failure leaves is decided by how far that sync came.
type disk struct {
	log    *storage.Log
	buffer [][]byte // appended and not yet written; bounded by the syncs
	next   uint64   // position of the next record
	bytes  int      // appended since the log was cut for its size
	memory *memory
}

// memory is what the checkers know of one disk: which certificates it holds
// for sure, and the highest slot that it speaks of (INV-21, D1, D3).
type memory struct {
	certs  map[message.Vote]bool
	mark   message.Seq             // D
	fixed  map[uint64]message.Seq  // by epoch: highest slot of an own NewView
	view   map[uint64]message.View // by epoch: highest view whose NewView it holds
	signed map[wire.Digest]bool    // own checkpoints, view-changes and NewViews
	young  []saying                // not durable yet, by position
}

// saying is what one record says.
type saying struct {
	position uint64
	mark     message.Seq
	fixed    message.Seq
	view     message.View
	signed   []wire.Digest // among them those of others in a certificate
	cert     message.Vote  // Seq 0: none
	epoch    uint64
}

func newMemory() *memory {
	return &memory{certs: map[message.Vote]bool{}, signed: map[wire.Digest]bool{}, fixed: map[uint64]message.Seq{}, view: map[uint64]message.View{}}
}

// Append implements host.Log.
func (d *disk) Append(record []byte) (position uint64) {
	d.buffer = append(d.buffer, record)
	d.bytes += len(record)
	position = d.next
	d.next++
	if s, ok := read(record); ok {
		s.position = position
		d.memory.young = append(d.memory.young, s)
	}
	return position
}

// write gives the first n records to the log and syncs it.
func (d *disk) write(n int) (position uint64, err error) {
	for _, record := range d.buffer[:n] {
		d.log.Append(record)
	}
	d.buffer = append(d.buffer[:0:0], d.buffer[n:]...)
	_, err = d.log.Sync()
	return d.next - 1 - uint64(len(d.buffer)), err // positions here leave out the log's own records
}

// durable notes that all records up to position are.
func (m *memory) durable(position uint64) {
	n := 0
	for ; n < len(m.young) && m.young[n].position <= position; n++ {
		m.know(m.young[n])
	}
	m.young = append(m.young[:0], m.young[n:]...)
}

func (m *memory) know(s saying) {
	m.mark = max(m.mark, s.mark)
	m.fixed[s.epoch], m.view[s.epoch] = max(m.fixed[s.epoch], s.fixed), max(m.view[s.epoch], s.view)
	for _, d := range s.signed {
		m.signed[d] = true
	}
	if s.cert.Seq != 0 {
		m.certs[s.cert] = true
	}
}

// Kinds of the core's records that the checkers read.
const (
	recVote       = 1
	recPrepared   = 3
	recView       = 4
	recNewView    = 6
	recCheckpoint = 7
	recStable     = 8
	recExecuted   = 9
	recMark       = 10
	recEpoch      = 0xfe
)

// read tells what a record says of slots.
func read(record []byte) (s saying, ok bool) {
	r := wire.NewReader(record)
	kind := r.U8()
	r.U64()
	s.epoch = r.U64()
	switch kind {
	case recVote:
		s.mark = voteOf(r.Bytes(wire.MaxFrame)).Seq
	case recPrepared:
		s.cert = voteOf(r.Bytes(wire.MaxFrame))
		s.mark = s.cert.Seq
	case recView:
		r.U64()
		if f, err := wire.Decode(r.Bytes(wire.MaxFrame)); err == nil {
			s.signed = []wire.Digest{f.Digest()}
		}
	case recNewView:
		if f, err := wire.Decode(r.Bytes(wire.MaxFrame)); err == nil {
			body := wire.NewReader(f.Body)
			s.view, s.signed = message.View(body.U64()), []wire.Digest{f.Digest()}
			for _, v := range proposals(f) {
				s.fixed = max(s.fixed, v.Seq)
			}
		}
	case recCheckpoint:
		var d wire.Digest
		s.mark, d = checkpointOf(r.Bytes(wire.MaxFrame))
		s.signed = []wire.Digest{d}
	case recStable:
		for n := r.U16(); n > 0 && r.Err() == nil; n-- {
			var d wire.Digest
			s.mark, d = checkpointOf(r.Bytes(wire.MaxFrame))
			s.signed = append(s.signed, d)
		}
	case recEpoch:
		r.U64()
		s.mark = message.Seq(r.U64())
	case recExecuted, recMark:
		s.mark = message.Seq(r.U64())
	default:
		return s, false
	}
	return s, r.Err() == nil
}

func voteOf(raw []byte) message.Vote {
	f, err := wire.Decode(raw)
	if err != nil {
		return message.Vote{}
	}
	return vote(f)
}

// vote reads the body of a pre-prepare, prepare or commit.
func vote(f *wire.Frame) message.Vote {
	r := wire.NewReader(f.Body)
	return message.Vote{View: message.View(r.U64()), Seq: message.Seq(r.U64()), Digest: r.Digest()}
}

func checkpointOf(raw []byte) (message.Seq, wire.Digest) {
	f, err := wire.Decode(raw)
	if err != nil {
		return 0, wire.Digest{}
	}
	r := wire.NewReader(f.Body)
	return message.Seq(r.U64()), f.Digest()
}

// proposals reads the pre-prepares that a NewView contains.
func proposals(f *wire.Frame) (out []message.Vote) {
	r := wire.NewReader(f.Body)
	r.U64()
	r.Raw(34 * int(r.U16()))
	for n := int(r.U16()); n > 0 && r.Err() == nil; n-- {
		out = append(out, voteOf(r.Bytes(wire.MaxFrame)))
	}
	return out
}
