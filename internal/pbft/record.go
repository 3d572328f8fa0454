package pbft

import (
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/content"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Kinds of log records. Each record begins with its kind, group and epoch.
const (
	recVote       uint8 = iota + 1 // own pre-prepare or prepare
	recBatch                       // batch and its requests
	recPrepared                    // prepared certificate
	recView                        // in view v, and the view-change as sent, if one was
	recChange                      // view-change that the next recNewView names
	recNewView                     // accepted NewView
	recCheckpoint                  // own checkpoint
	recStable                      // stable certificate
	recExecuted                    // slot executed, with its batch
	recMark                        // D and the abstention, carried over what is dropped
	recEnd
)

// recDivergence is the verdict that states differ, until a recStable covers its slot. Stored logs give it the
// complement of its epoch, and a kind in the range of the host's.
const recDivergence uint8 = 0xf0

// record begins one; room is about how many bytes follow.
func (d *durability) record(kind uint8, room int) *wire.Writer {
	w := &wire.Writer{B: make([]byte, 0, 17+room)}
	w.U8(kind)
	w.U64(d.cfg.Group)
	w.U64(epochField(kind, d.cfg.Epoch))
	return w
}

// epochField returns what a record of some kind holds for an epoch.
func epochField(kind uint8, epoch uint64) uint64 {
	if kind == recDivergence {
		return ^epoch
	}
	return epoch
}

func (d *durability) emit(out *Effects, w *wire.Writer) {
	out.Records = append(out.Records, w.B)
	d.appended++
}

// logFrame appends a record that holds one frame.
func (d *durability) logFrame(out *Effects, kind uint8, f *wire.Frame) {
	w := d.record(kind, 4+len(f.Raw()))
	w.Bytes(f.Raw())
	d.emit(out, w)
}

// logNewView appends a NewView after the view-changes that it names.
func (d *durability) logNewView(out *Effects, m *message.Message, basis []*change) {
	for _, c := range basis {
		d.logFrame(out, recChange, c.frame)
	}
	d.logFrame(out, recNewView, m.Frame)
}

// logVote appends an own vote. It starts no sync (D3).
func (d *durability) logVote(out *Effects, m *message.Message, seq message.Seq) {
	d.logFrame(out, recVote, m.Frame)
	d.awaits = append(d.awaits, await{record: d.appended, seq: seq})
}

// logBatch appends a batch and its bodies, once.
func (d *durability) logBatch(out *Effects, b *content.Batch) {
	if b.Logged {
		return
	}
	b.Logged = true
	w := d.record(recBatch, 4+len(b.Frame.Raw()))
	w.Bytes(b.Frame.Raw())
	frames := make([]*wire.Frame, len(b.Bodies))
	for i, q := range b.Bodies {
		frames[i] = q.Frame()
	}
	message.EncodeFrames(w, frames)
	d.emit(out, w)
}

func (d *durability) logPrepared(out *Effects, p *message.Prepared) {
	w := d.record(recPrepared, 4+len(message.ProposalOf(p).Raw()))
	message.EncodePrepared(w, p)
	d.emit(out, w)
}

func (d *durability) logView(out *Effects, v message.View, change *wire.Frame) {
	w := d.record(recView, 12)
	w.U64(uint64(v))
	if change == nil {
		w.Bytes(nil)
	} else {
		w.Bytes(change.Raw())
	}
	d.emit(out, w)
}

func (d *durability) logCheckpoint(out *Effects, m *message.Message) {
	d.logFrame(out, recCheckpoint, m.Frame)
	d.awaits = append(d.awaits, await{record: d.appended, seq: message.CheckpointOf(m).Seq})
}

func (d *durability) logStable(out *Effects, s *message.Stable) {
	w := d.record(recStable, 0)
	message.EncodeStable(w, s)
	d.emit(out, w)
	if last := len(d.awaits) - 1; last >= 0 && d.awaits[last].stable {
		d.awaits = d.awaits[:last] // the others go on while a sync here takes long
	}
	d.awaits = append(d.awaits, await{record: d.appended, seq: s.Seq, stable: true})
}

func (d *durability) logDivergence(out *Effects, v Divergence) {
	w := d.record(recDivergence, 41)
	w.U64(uint64(v.Seq))
	w.Bool(v.NoQuorum)
	w.Raw(v.Root[:])
	d.emit(out, w)
}

func (d *durability) logExecuted(out *Effects, seq message.Seq, digest wire.Digest) {
	w := d.record(recExecuted, 40)
	w.U64(uint64(seq))
	w.Raw(digest[:])
	d.emit(out, w)
	d.awaits = append(d.awaits, await{record: d.appended, seq: seq, done: true})
}

func (d *durability) logMark(out *Effects) {
	w := d.record(recMark, 24)
	w.U64(uint64(d.mark))
	w.U64(uint64(d.abstainIn))
	w.U64(uint64(d.abstain))
	d.emit(out, w)
}
