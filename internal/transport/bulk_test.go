package transport

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tagma-db/tagma/internal/test/allocs"
)

// slowConn passes a KiB a millisecond.
type slowConn struct{ net.Conn }

func (c slowConn) Write(b []byte) (n int, err error) {
	for part := range slices.Chunk(b, 1<<10) {
		<-time.After(time.Millisecond)
		some, err := c.Conn.Write(part)
		if n += some; err != nil {
			return n, err
		}
	}
	return n, nil
}

func randomFrame(size int) []byte {
	frame := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{byte(size)}).Read(frame)
	return frame
}

func offer(l *Link, frames ...[]byte) {
	var b Batch
	for _, f := range frames {
		b.Offer(l, f)
	}
	b.Flush()
}

// slowLink connects a to b.
func slowLink(t *testing.T, a, b *party, network *pipes) (*Link, func()) {
	s := serve(b.serverOptions(a), network)
	link := dial(a.dialOptions("", b.id.Key()), func(ctx context.Context, address string) (net.Conn, error) {
		c, err := network.dial(ctx, address)
		return slowConn{c}, err
	})
	next(t, a.up)
	return link, func() { link.Close(); _ = s.Close() }
}

func TestShortFramesOvertakeBulk(t *testing.T) {
	bubble(t, func(t *testing.T, a, b *party, network *pipes) {
		link, stop := slowLink(t, a, b, network)
		defer stop()
		first, second, short := randomFrame(1<<20), randomFrame(3*pieceBytes), []byte("vote")
		offer(link, first, second)
		<-time.After(100 * time.Millisecond)
		offer(link, first, second, short) // the first is being written, and the second waits
		began, want := time.Now(), [][]byte{short, first, second}
		for i, frame := range want {
			if got := b.receive(1)[0].Frame; !bytes.Equal(got, frame) {
				t.Fatalf("frame %d has %d bytes, want %d", i, len(got), len(frame))
			}
			if waited := time.Since(began); i == 0 && waited > 20*time.Millisecond {
				t.Errorf("the short frame took %v", waited)
			}
		}
		<-time.After(time.Minute)
		if extra := b.inbox.Drain(nil, 10); len(extra) > 0 {
			t.Errorf("%d frames were sent again although they were still queued", len(extra))
		}
		c := link.conn.Load()
		c.queue.mu.Lock()
		cost := c.queue.cost
		c.queue.mu.Unlock()
		if cost != 0 {
			t.Errorf("the empty queue is charged %d bytes", cost)
		}
	})
}

func TestBulkIsNotStarved(t *testing.T) {
	bubble(t, func(t *testing.T, a, b *party, network *pipes) {
		link, stop := slowLink(t, a, b, network)
		defer stop()
		frames := [][]byte{randomFrame(10 * pieceBytes)}
		for range 2000 {
			frames = append(frames, make([]byte, 1000))
		}
		offer(link, frames...)
		if at := slices.IndexFunc(b.receive(len(frames)), func(r Received) bool { return len(r.Frame) > 1000 }); at > 1000 {
			t.Errorf("the long frame came after %d short ones", at)
		}
	})
}

func TestArrivingTellsOfSlowFramesOnly(t *testing.T) {
	bubble(t, func(t *testing.T, a, b *party, network *pipes) {
		link, stop := slowLink(t, a, b, network)
		defer stop()
		arriving := func() (longest time.Duration) {
			synctest.Wait()
			b.inbox.Arriving(func(key Key, took time.Duration) {
				if key == a.id.Key() {
					longest = took
				}
			})
			return longest
		}
		for range 2 {
			offer(link, make([]byte, 5000))
			b.receive(1)
			<-time.After(time.Second)
		}
		if took := arriving(); took != 0 {
			t.Errorf("short frames with a pause between them took %v", took)
		}
		offer(link, randomFrame(1<<20))
		<-time.After(300 * time.Millisecond)
		if took := arriving(); took < 250*time.Millisecond || took > 300*time.Millisecond || arriving() != 0 {
			t.Errorf("after 300 ms a frame has taken %v", took)
		}
	})
}

func piece(flags uint32, length int) []byte {
	return append(binary.BigEndian.AppendUint32(nil, flags|uint32(length)), make([]byte, length)...)
}

func TestBadPiecesCloseTheConnection(t *testing.T) {
	for name, sent := range map[string][]byte{
		"empty":        piece(pieceFlag|lastFlag, 0),
		"too long":     piece(pieceFlag|lastFlag, pieceBytes+1),
		"not full":     piece(pieceFlag, 1),
		"too many":     bytes.Repeat(piece(pieceFlag, pieceBytes), MaxFrame/pieceBytes+1),
		"only the end": piece(lastFlag, 1),
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, a, b *party, network *pipes) {
				s := serve(b.serverOptions(a), network)
				defer func() { _ = s.Close() }()
				conn, err := a.foreignClient(mustDial(t, network), b.id.Key(), nil)
				if err != nil {
					t.Fatal(err)
				}
				_, _ = conn.Write(sent) // fails once the server has closed
				b.expectEvent(BadFrame)
				next(t, b.down)
			})
		})
	}
}

// Otherwise every connection of a key could hold an unfinished frame of 4 MiB.
func TestUnfinishedFrameKeepsItsPlaceWhileShortOnesPass(t *testing.T) {
	bubble(t, func(t *testing.T, a, b *party, network *pipes) {
		s := serve(b.serverOptions(a), network)
		defer func() { _ = s.Close() }()
		conn, err := a.foreignClient(mustDial(t, network), b.id.Key(), nil)
		if err != nil {
			t.Fatal(err)
		}
		placesAfter := func(frames []byte) int {
			if _, err := conn.Write(frames); err != nil {
				t.Fatal(err)
			}
			b.receive(1)
			synctest.Wait()
			b.inbox.mu.Lock()
			defer b.inbox.mu.Unlock()
			return b.inbox.sources[a.id.Key()].reading[large].used
		}
		if places := placesAfter(append(bytes.Repeat(piece(pieceFlag, pieceBytes), 8), piece(0, 1)...)); places != 1 {
			t.Errorf("an unfinished frame has %d places", places)
		}
		if places := placesAfter(piece(pieceFlag|lastFlag, 1)); places != 0 {
			t.Errorf("a finished frame has %d places", places)
		}
	})
}

func FuzzAssembly(f *testing.F) {
	f.Add(piece(pieceFlag|lastFlag, 3))
	f.Add(slices.Concat(piece(pieceFlag, pieceBytes), piece(pieceFlag|lastFlag, 1)))
	f.Fuzz(func(t *testing.T, raw []byte) {
		allocs.Decoder(t, allocs.Limit{PerByte: 3, Fixed: 2 * chunkBytes}, raw, func(b []byte) { _, _ = new(assembly).read(bytes.NewReader(b), make([]byte, headerBytes), always) })
		var a assembly
		for r, used := bytes.NewReader(raw), 0; ; {
			frame, err := a.read(r, make([]byte, headerBytes), always)
			if err != nil {
				if !errors.Is(err, errFrameLength) && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
					t.Fatal(err)
				}
				return
			}
			if used += len(frame); used+a.size > len(raw)-r.Len() || a.size > MaxFrame || len(a.pieces)*pieceBytes != a.size {
				t.Fatalf("%d bytes have given frames of %d and %d pieces", len(raw)-r.Len(), used, len(a.pieces))
			}
		}
	})
}
