package transport

import (
	"bytes"
	"errors"
	"io"
	"net"
	"testing"
)

// [T3]
func TestFullQueueRefusesAnOfferedFrame(t *testing.T) {
	var q queue
	q.more.L = &q.mu
	frame, taken := make([]byte, pieceBytes), 0
	for taken <= maxQueue/pieceBytes && q.offer(frame) {
		taken++
	}
	if taken == 0 || q.cost > maxQueue || q.refused != 1 {
		t.Errorf("the queue has taken %d frames of %d bytes in all, and has refused %d", taken, q.cost, q.refused)
	}
}

func TestFrameThatIsNotAdmittedIsNotRead(t *testing.T) {
	never := func(int) bool { return false }
	for name, x := range map[string]struct {
		flags uint32
		read  func(io.Reader, []byte, func(int) bool) ([]byte, error)
	}{
		"a frame": {0, readFrame},
		"a piece": {pieceFlag | lastFlag, new(assembly).read},
	} {
		r := bytes.NewReader(piece(x.flags, 100))
		if frame, err := x.read(r, make([]byte, headerBytes), never); !errors.Is(err, net.ErrClosed) || frame != nil || r.Len() != 100 {
			t.Errorf("%s: got %d bytes and %v, and %d bytes are unread", name, len(frame), err, r.Len())
		}
	}
}

// A peer that never reads can make crypto/tls write, by asking for new keys [T3].
func TestSocketBoundsWhatItCannotSend(t *testing.T) {
	s := &socket{begun: true}
	if _, err := s.Write(make([]byte, maxSpill)); err != nil {
		t.Fatal(err)
	}
	if n, err := s.Write([]byte{0}); n != 0 || !errors.Is(err, errSpill) || len(s.spill) != maxSpill {
		t.Errorf("got %d and %v, and %d bytes wait", n, err, len(s.spill))
	}
}
