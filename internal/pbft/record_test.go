package pbft

import (
	"bytes"
	"encoding/hex"
	"os"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/internal/test/mutation"
)

// records is one log record of every kind, written by a replica.
func (w *world) records() [][]byte {
	r := newReplica(Options{Config: w.cfg, Self: 1, Signer: w.signers[1], Counter: 1})
	var out Effects
	r.eff = &out
	frames := goldenFrames()
	msg := func(k message.Kind) *message.Message {
		m, err := message.Decode(w.cfg, frames[k-1])
		if err != nil {
			panic(err)
		}
		return m
	}
	q, _ := msg(message.KindRequest).Request()
	b, _ := msg(message.KindBatch).Batch()
	r.store.AddBatch(frames[message.KindBatch-1], b)
	r.store.KeepRequest(q)
	vote, _ := msg(message.KindPrepare).Vote()
	cert := w.prepared(vote)
	r.wal.logVote(r.eff, msg(message.KindPrepare), vote.Seq)
	r.wal.logBatch(r.eff, r.store.Batch(frames[message.KindBatch-1].Digest()))
	r.wal.logPrepared(r.eff, &cert)
	r.wal.logView(r.eff, 5, frames[message.KindViewChange-1])
	r.wal.logView(r.eff, 6, nil)
	r.wal.logFrame(r.eff, recChange, frames[message.KindViewChange-1])
	r.wal.logFrame(r.eff, recNewView, frames[message.KindNewView-1])
	r.wal.logCheckpoint(r.eff, msg(message.KindCheckpoint))
	r.wal.logStable(r.eff, w.stable(4))
	r.wal.logExecuted(r.eff, 5, wire.Digest{1})
	r.wal.logMark(r.eff)
	r.wal.logDivergence(r.eff, Divergence{Seq: 5, NoQuorum: true, Root: wire.Digest{2}})
	return out.Records
}

func TestRecordsAreRead(t *testing.T) {
	w := newWorld(4)
	s := Restore{Config: w.cfg}
	seen := map[uint8]bool{}
	for _, record := range w.records() {
		seen[record[0]] = true
		if err := s.Record(record); err != nil {
			t.Fatalf("record of kind %d: %v", record[0], err)
		}
		for i := 17; i < len(record); i++ {
			(&Restore{Config: w.cfg}).Record(record[:i]) // must not panic
		}
		if err := s.Record(append(append([]byte(nil), record...), 0)); err != ErrRecord {
			t.Fatalf("a record of kind %d with a byte too many: %v", record[0], err)
		}
	}
	if len(seen) != int(recEnd) { // those below recEnd, and recDivergence
		t.Fatalf("%d of %d kinds are tested", len(seen), recEnd)
	}
	other := append([]byte(nil), w.records()[0]...)
	other[8]++ // another group
	if err := (&Restore{Config: w.cfg}).Record(other[:20]); err != nil {
		t.Fatalf("a record of another group is not passed over: %v", err)
	}
}

func FuzzRecord(f *testing.F) {
	w := newWorld(4)
	for _, record := range w.records() {
		f.Add(record)
		damaged(record, func(b []byte) { f.Add(b) })
	}
	f.Fuzz(func(t *testing.T, record []byte) {
		allocs.Decoder(t, allocs.Default, record, func(b []byte) { _ = (&Restore{Config: w.cfg}).Record(b) })
		mutation.Around(t, record, func(record []byte) {
			s := Restore{Config: w.cfg}
			if s.Record(record) != nil || len(record) < 17 {
				return
			}
			var out Effects
			s.Replica(Options{Config: w.cfg, Self: 1, Signer: w.signers[1], Judge: anyone{}, Counter: 1}, Applied{}, false, &out)
		})
	})
}

// anyone admits every request.
type anyone struct{}

func (anyone) Due() int64 { return 0 }

func (anyone) Full() bool { return false }

func (anyone) Judge(*message.Request, int64) Admission { return Admissible }

// goldenFrames is one frame of every kind, in order of kinds, by the members of newWorld(4).
func goldenFrames() (frames []*wire.Frame) {
	text, err := os.ReadFile("message/testdata/messages.txt")
	if err != nil {
		panic(err)
	}
	for line := range strings.Lines(string(text)) {
		words := strings.Fields(line)
		raw, err := hex.DecodeString(words[len(words)-1])
		if err != nil {
			panic(err)
		}
		f, err := wire.Decode(raw)
		if err != nil {
			panic(err)
		}
		frames = append(frames, f)
	}
	return frames
}

// damaged calls add with b cut and changed in many places: seeds that reach the
// refusals of a decoder.
func damaged(b []byte, add func([]byte)) {
	for _, n := range []int{0, 1, len(b) / 3, len(b) / 2, max(len(b)-1, 0)} {
		add(bytes.Clone(b[:min(n, len(b))]))
	}
	add(append(bytes.Clone(b), 0))
	for i := 0; i < len(b); i += 1 + len(b)/192 {
		for _, flip := range []byte{0x01, 0x80} {
			c := bytes.Clone(b)
			c[i] ^= flip
			add(c)
		}
	}
}
