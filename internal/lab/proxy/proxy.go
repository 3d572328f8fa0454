package proxy

import (
	"context"
	"math/rand/v2"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/lab/netns"
)

// Fault is what a proxy does to the bytes that pass it. The zero value does nothing.
type Fault struct {
	Cut   bool          // connections break and are refused
	Hole  bool          // connections stand, and nothing comes through until this ends
	Delay time.Duration // of each piece of at most 64 KiB, and of what waits behind it
	Rate  int           // bytes a second; 0: no limit
	Flip  float64       // share of pieces in which one bit is turned
}

// Proxy carries the connections that one node makes to another.
type Proxy struct {
	dial        func(ctx context.Context, network, address string) (net.Conn, error)
	listener    net.Listener
	to          string
	ctx         context.Context // ended by close
	cancel      context.CancelFunc
	There, Back Way
	Latency     atomic.Int64 // nanoseconds in each direction, for new connections
	Window      atomic.Int64 // bytes that each direction of any connection may delay at once; 0: no limit

	mu    sync.Mutex // also of there and back
	conns map[net.Conn]bool
}

// Way is one direction of a proxy. Its fault leaves the other alone, but for a cut.
type Way struct {
	p       *Proxy
	fault   Fault
	changed chan struct{} // closed when fault changes
}

// New returns a proxy on a free loopback port.
func New(host *netns.Host, to string) (*Proxy, error) { return NewAt(host, "127.0.0.1:0", to) }

// NewAt returns a proxy that listens at the given address.
func NewAt(host *netns.Host, address, to string) (*Proxy, error) {
	return start(host, address, to, host.Dial)
}

// NewFrom returns a proxy on a free loopback port, whose own connections come from an address of this machine.
func NewFrom(source netip.Addr, to string) (*Proxy, error) {
	return start(nil, "127.0.0.1:0", to, (&net.Dialer{LocalAddr: &net.TCPAddr{IP: source.AsSlice()}}).DialContext)
}

func start(host *netns.Host, address, to string, dial func(context.Context, string, string) (net.Conn, error)) (*Proxy, error) {
	l, err := host.Listen("tcp", address)
	if err != nil {
		return nil, err
	}
	p := &Proxy{dial: dial, listener: l, to: to, conns: map[net.Conn]bool{}}
	p.There, p.Back = Way{p: p, changed: make(chan struct{})}, Way{p: p, changed: make(chan struct{})}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	go p.accept()
	return p, nil
}

func (p *Proxy) Address() string { return p.listener.Addr().String() }

// Set replaces the fault.
func (w *Way) Set(f Fault) {
	w.p.mu.Lock()
	defer w.p.mu.Unlock()
	w.fault = f
	close(w.changed)
	w.changed = make(chan struct{})
	if f.Cut {
		w.p.shut()
	}
}

// shut ends all connections; the caller has the lock.
func (p *Proxy) shut() {
	for c := range p.conns {
		c.Close()
	}
	clear(p.conns)
}

func (p *Proxy) Close() {
	p.cancel()
	p.listener.Close()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.shut()
}

func (w *Way) now() (Fault, <-chan struct{}) {
	w.p.mu.Lock()
	defer w.p.mu.Unlock()
	return w.fault, w.changed
}

func (p *Proxy) accept() {
	for {
		from, err := p.listener.Accept()
		if err != nil {
			return
		}
		go p.join(from)
	}
}

// join connects both ends until one of them closes.
func (p *Proxy) join(from net.Conn) {
	defer from.Close()
	dialing, dialed := context.WithTimeout(p.ctx, 5*time.Second)
	to, err := p.dial(dialing, "tcp", p.to)
	dialed()
	if err != nil {
		return
	}
	defer to.Close()
	p.mu.Lock()
	refused := p.There.fault.Cut || p.Back.fault.Cut || p.ctx.Err() != nil
	if !refused {
		p.conns[from], p.conns[to] = true, true
	}
	p.mu.Unlock()
	if refused {
		return
	}
	ctx, cancel := context.WithCancel(p.ctx)
	defer cancel()
	latency, window := time.Duration(p.Latency.Load()), &p.Window
	go func() {
		p.Back.carry(withLatency(ctx, from, latency, window), to)
		from.Close()
		to.Close()
	}()
	p.There.carry(withLatency(ctx, to, latency, window), from)
	p.mu.Lock()
	delete(p.conns, from)
	delete(p.conns, to)
	p.mu.Unlock()
}

// carry moves bytes one way and does to them what the fault says.
func (w *Way) carry(to, from net.Conn) {
	buffer := make([]byte, 64<<10)
	for {
		f, _ := w.now()
		piece := buffer
		if f.Rate > 0 {
			piece = buffer[:min(len(buffer), max(1, f.Rate/20))]
		}
		n, err := from.Read(piece)
		if err != nil {
			return
		}
		f, changed := w.now()
		for f.Hole {
			select {
			case <-changed:
			case <-w.p.ctx.Done():
				return
			}
			f, changed = w.now()
		}
		if f.Flip > 0 && rand.Float64() < f.Flip {
			piece[rand.IntN(n)] ^= 1 << rand.IntN(8)
		}
		pause := f.Delay
		if f.Rate > 0 {
			pause += time.Duration(n) * time.Second / time.Duration(f.Rate)
		}
		if !async.Sleep(w.p.ctx, pause) {
			return
		}
		if _, err := to.Write(piece[:n]); err != nil {
			return
		}
	}
}
