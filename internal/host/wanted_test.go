package host

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// lenient takes any signature but zeroes, and counts: thousands are made in no time.
type lenient struct{ n int }

func (v *lenient) Verify(_ auth.PublicKey, _, signature []byte) bool {
	v.n++
	return !bytes.Equal(signature, make([]byte, len(signature)))
}

func signedWith(m *member, kind message.Kind, author int, body []byte, with byte) []byte {
	return wire.EncodeSigned(m.header(kind, author), body, func([]byte) []byte { return bytes.Repeat([]byte{with}, 64) }).Raw()
}

// unmade gives m a new-view of replica 6, and returns the view-changes that it names.
func unmade(m *member, far bool) (changes [][]byte) {
	const q, liar = 5, 6
	log := int(m.cfg.Params.Log)
	var named wire.Writer
	named.U64(liar)
	named.U16(q)
	for i := range q {
		var w, k wire.Writer
		w.U64(liar)
		if far {
			w.B[0] = 1
		}
		k.U64(uint64((i + 1) * log))
		k.Raw(make([]byte, 8+32+32))
		w.U16(q)
		for id := range q {
			w.Bytes(signedWith(m, message.KindCheckpoint, id, k.B, 1))
		}
		w.U16(uint16(log))
		for seq := range log {
			var x wire.Writer
			x.U64(0)
			x.U64(uint64((i+1)*log + seq + 1))
			x.Raw(bytes.Repeat([]byte{1}, 32))
			w.Bytes(signedWith(m, message.KindPrePrepare, 0, x.B, 1))
			w.U16(q - 1)
			for id := 1; id < q; id++ {
				with := byte(1)
				if !far && seq == log-1 && id == q-1 {
					with = 0
				}
				w.Bytes(signedWith(m, message.KindPrepare, id, x.B, with))
			}
		}
		f := m.signed(message.KindViewChange, liar, w.B)
		changes = append(changes, f.Raw())
		author, d := i, f.Digest()
		if i == q-1 {
			author = liar
		}
		named.U16(uint16(author))
		named.Raw(d[:])
	}
	named.U16(0)
	m.give(liar, m.signed(message.KindNewView, liar, named.B))
	return changes
}

// TestWantedChangesAreRated: in a group of seven, a new-view names five view-changes with L old
// certificates each, of which the last signature is false, or of far views. Its author sends
// them again and again. They do not stay wanted: little of a second may go there [I9].
func TestWantedChangesAreRated(t *testing.T) {
	testenv.FullTier(t)
	for _, far := range []bool{false, true} {
		t.Run(fmt.Sprint("of a far view: ", far), func(t *testing.T) {
			v := &lenient{}
			m := newMemberOf(t, 7, v)
			m.started()
			changes := unmade(m, far)
			v.n = 0
			for i := range 500 { // five seconds
				m.host.Begin(message.Ticks(i+2), 1000)
				if i%5 == 0 {
					f, err := wire.Decode(changes[i/5%len(changes)])
					if err != nil {
						t.Fatal(err)
					}
					m.give(6, f)
				}
				m.host.End()
			}
			if m.host.Halted() != message.ReasonNone {
				t.Fatal(m.host.Halted())
			}
			if v.n > 30_000 { // a third of the time
				t.Errorf("%d signatures were checked in five seconds", v.n)
			}
		})
	}
}
