package main

import (
	"context"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/internal/tool/netns"
)

// fault is what a proxy does to the bytes that pass it. The zero value does nothing.
type fault struct {
	cut   bool          // connections break and are refused
	hole  bool          // connections stand, and nothing comes through until this ends
	delay time.Duration // of each piece of at most 64 KiB, and of what waits behind it
	rate  int           // bytes a second; 0: no limit
	flip  float64       // share of pieces in which one bit is turned
}

// proxy carries the connections that one node makes to another.
type proxy struct {
	host        *netns.Host // where it listens and connects; nil: this machine
	listener    net.Listener
	to          string
	ctx         context.Context // ended by close
	cancel      context.CancelFunc
	there, back way
	latency     atomic.Int64 // nanoseconds in each direction, for new connections
	window      atomic.Int64 // bytes that each direction of any connection may delay at once; 0: no limit

	mu    sync.Mutex // also of there and back
	conns map[net.Conn]bool
}

// way is one direction of a proxy. Its fault leaves the other alone, but for a cut.
type way struct {
	p       *proxy
	fault   fault
	changed chan struct{} // closed when fault changes
}

func newProxy(host *netns.Host, to string) (*proxy, error) {
	l, err := host.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	p := &proxy{host: host, listener: l, to: to, conns: map[net.Conn]bool{}}
	p.there, p.back = way{p: p, changed: make(chan struct{})}, way{p: p, changed: make(chan struct{})}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	go p.accept()
	return p, nil
}

func (p *proxy) address() string { return p.listener.Addr().String() }

// set replaces the fault.
func (w *way) set(f fault) {
	w.p.mu.Lock()
	defer w.p.mu.Unlock()
	w.fault = f
	close(w.changed)
	w.changed = make(chan struct{})
	if f.cut {
		w.p.shut()
	}
}

// shut ends all connections; the caller has the lock.
func (p *proxy) shut() {
	for c := range p.conns {
		c.Close()
	}
	clear(p.conns)
}

func (p *proxy) close() {
	p.cancel()
	p.listener.Close()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.shut()
}

func (w *way) now() (fault, <-chan struct{}) {
	w.p.mu.Lock()
	defer w.p.mu.Unlock()
	return w.fault, w.changed
}

func (p *proxy) accept() {
	for {
		from, err := p.listener.Accept()
		if err != nil {
			return
		}
		go p.join(from)
	}
}

// join connects both ends until one of them closes.
func (p *proxy) join(from net.Conn) {
	defer from.Close()
	dialing, dialed := context.WithTimeout(p.ctx, 5*time.Second)
	to, err := p.host.Dial(dialing, "tcp", p.to)
	dialed()
	if err != nil {
		return
	}
	defer to.Close()
	p.mu.Lock()
	refused := p.there.fault.cut || p.back.fault.cut || p.ctx.Err() != nil
	if !refused {
		p.conns[from], p.conns[to] = true, true
	}
	p.mu.Unlock()
	if refused {
		return
	}
	ctx, cancel := context.WithCancel(p.ctx)
	defer cancel()
	latency, window := time.Duration(p.latency.Load()), &p.window
	go func() {
		p.back.carry(withLatency(ctx, from, latency, window), to)
		from.Close()
		to.Close()
	}()
	p.there.carry(withLatency(ctx, to, latency, window), from)
	p.mu.Lock()
	delete(p.conns, from)
	delete(p.conns, to)
	p.mu.Unlock()
}

// carry moves bytes one way and does to them what the fault says.
func (w *way) carry(to, from net.Conn) {
	buffer := make([]byte, 64<<10)
	for {
		f, _ := w.now()
		piece := buffer
		if f.rate > 0 {
			piece = buffer[:min(len(buffer), max(1, f.rate/20))]
		}
		n, err := from.Read(piece)
		if err != nil {
			return
		}
		f, changed := w.now()
		for f.hole {
			select {
			case <-changed:
			case <-w.p.ctx.Done():
				return
			}
			f, changed = w.now()
		}
		if f.flip > 0 && rand.Float64() < f.flip {
			piece[rand.IntN(n)] ^= 1 << rand.IntN(8)
		}
		pause := f.delay
		if f.rate > 0 {
			pause += time.Duration(n) * time.Second / time.Duration(f.rate)
		}
		if !sleep(w.p.ctx, pause) {
			return
		}
		if _, err := to.Write(piece[:n]); err != nil {
			return
		}
	}
}

// sleep waits; false if ctx ended before.
func sleep(ctx context.Context, d time.Duration) bool {
	if d <= 0 {
		return ctx.Err() == nil
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}
