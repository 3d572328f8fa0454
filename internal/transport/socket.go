package transport

import (
	"errors"
	"net"
	"net/netip"
	"sync"
	"time"
)

// maxSpill bounds the bytes of a connection that are encrypted and wait for
// the other end: a chunk, its records' overhead, and TLS's own answers.
const maxSpill = 4 * chunkBytes

// unsentBytes bounds what the kernel holds of a connection beyond the bytes in flight.
// The rest waits in the queue, where short frames can still overtake it.
const unsentBytes = 32 << 10

// TLS would buffer and parse messages of up to 256 KiB, also after the handshake, which is far more
// than LinkBytes. So a server lets it read only so much before it returns something.
const (
	handshakeQuota = 8 << 10            // a dialer sends under 3 KiB
	recordQuota    = readBuffer + 1<<10 // one record with its overhead
)

var (
	errSpill = errors.New("write buffer overflow: the peer is not reading")
	errQuota = errors.New("the peer's TLS messages are too long")
)

// socket is the connection under TLS. Once begin has been called its writes
// never block: what the system does not take at once is kept, in order, for
// drain. So a peer that reads nothing holds up only who calls drain.
type socket struct {
	net.Conn
	raw  *raw          // nil if the system offers none
	from netip.Prefix  // the network of the other end
	gone chan struct{} // closed by Close
	once sync.Once
	// onRead is called by Read when it has got bytes. Only the reader sets it.
	onRead func()
	meter  meter

	// An accepted socket gives only quota more bytes. Only who reads uses that.
	accepted bool
	quota    int

	mu       sync.Mutex
	begun    bool
	spill    []byte // at most maxSpill
	draining bool   // drain is writing what stood in spill before
}

func newSocket(conn net.Conn) *socket {
	s := &socket{Conn: conn, raw: newRaw(conn), from: networkOf(conn.RemoteAddr()), gone: make(chan struct{})}
	if s.meter.born = time.Now(); s.raw != nil {
		s.raw.giveUp(stallTimeout)
		s.raw.limitUnsent(unsentBytes)
	}
	return s
}

// Close implements net.Conn.
func (s *socket) Close() (err error) {
	s.once.Do(func() {
		close(s.gone)
		s.refresh()
		err = s.Conn.Close()
	})
	return err
}

// begin ends the time in which writes block, that of the handshake.
func (s *socket) begin() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.begun = true
}

// Read implements net.Conn.
func (s *socket) Read(b []byte) (n int, err error) {
	if s.accepted {
		if s.quota == 0 {
			return 0, errQuota
		}
		b = b[:min(len(b), s.quota)]
	}
	if s.raw == nil || len(b) == 0 {
		n, err = s.Conn.Read(b)
	} else {
		n, err = s.raw.read(b)
	}
	s.quota -= n
	if s.meter.received.Add(uint64(n)); n > 0 && s.onRead != nil {
		s.onRead()
	}
	return n, err
}

// Write implements net.Conn.
func (s *socket) Write(b []byte) (n int, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.begun {
		return s.send(b)
	}
	if s.raw != nil && len(s.spill) == 0 && !s.draining {
		if n, err = s.raw.write(b); err != nil {
			return n, err
		}
		s.meter.sent.Add(uint64(n))
	}
	if len(s.spill)+len(b)-n > maxSpill { // T3
		return n, errSpill
	}
	if n < len(b) {
		s.spill = append(s.spill, b[n:]...)
	}
	return len(b), nil
}

// send writes, and blocks until the system has taken it all.
func (s *socket) send(b []byte) (int, error) {
	n, err := s.Conn.Write(b)
	s.meter.sent.Add(uint64(n))
	return n, err
}

// spilled tells whether there is something to drain.
func (s *socket) spilled() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.spill) > 0 || s.draining
}

// drain waits until the other end has taken all that was written. It fails
// with os.ErrDeadlineExceeded if that takes nothing for stallTimeout.
func (s *socket) drain() error {
	armed := false
	for {
		b := s.undrained()
		if b == nil {
			break
		}
		if !armed {
			s.meter.block(s.pathDelay())
			defer s.meter.unblock()
		}
		// Little at a time: the deadline bounds how long nothing is taken.
		for armed = true; len(b) > 0; {
			if err := s.Conn.SetWriteDeadline(time.Now().Add(stallTimeout)); err != nil {
				return err
			}
			n, err := s.send(b[:min(len(b), chunkBytes/4)])
			if err != nil {
				return err
			}
			b = b[n:]
		}
	}
	if !armed {
		return nil
	}
	return s.Conn.SetWriteDeadline(time.Time{}) // else an idle link would hold a timer (T5)
}

// undrained takes what has spilled, or returns nil and lets writes try again.
func (s *socket) undrained() []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	b := s.spill
	s.spill, s.draining = nil, len(b) > 0
	return b
}
