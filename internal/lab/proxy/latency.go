package proxy

import (
	"bytes"
	"context"
	"net"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/internal/base/async"
)

// delayedConn delivers what is written after a fixed time. Unlike Fault.Delay it models
// distance: later bytes do not wait for the delay of earlier ones.
type delayedConn struct {
	net.Conn
	ctx     context.Context
	latency time.Duration
	queue   chan delayedWrite

	window  *atomic.Int64 // Write waits while more bytes are queued; 0: no limit
	bounded bool          // the socket's buffers have been made small
	queued  atomic.Int64
	drained chan struct{} // signals that queued has fallen
}

const socketBuffer = 64 << 10

type delayedWrite struct {
	due  time.Time
	data []byte
}

// withLatency delays the writes to c until ctx ends. A window bounds the bytes that wait,
// and c's buffers, so that the sender still feels the backpressure of a slow link. It may
// change at any time.
func withLatency(ctx context.Context, c net.Conn, latency time.Duration, window *atomic.Int64) net.Conn {
	if latency == 0 {
		return c
	}
	ctx, cancel := context.WithCancel(ctx)
	d := &delayedConn{Conn: c, ctx: ctx, latency: latency, queue: make(chan delayedWrite, 1024), window: window, drained: make(chan struct{}, 1)}
	go func() {
		defer cancel()
		for {
			select {
			case <-ctx.Done():
				return
			case w := <-d.queue:
				async.Sleep(ctx, time.Until(w.due))
				if _, err := c.Write(w.data); err != nil {
					return
				}
				d.queued.Add(-int64(len(w.data)))
				select {
				case d.drained <- struct{}{}:
				default:
				}
			}
		}
	}()
	return d
}

func (d *delayedConn) Write(p []byte) (int, error) {
	window := d.window.Load()
	if tcp, ok := d.Conn.(*net.TCPConn); ok && window > 0 && !d.bounded {
		_, _ = tcp.SetReadBuffer(socketBuffer), tcp.SetWriteBuffer(socketBuffer) // they fail only if it is closed
		d.bounded = true
	}
	for window > 0 && d.queued.Load() > window {
		select {
		case <-d.drained:
		case <-d.ctx.Done():
			return 0, net.ErrClosed
		}
	}
	d.queued.Add(int64(len(p)))
	select {
	case d.queue <- delayedWrite{time.Now().Add(d.latency), bytes.Clone(p)}:
		return len(p), nil
	case <-d.ctx.Done():
		return 0, net.ErrClosed
	}
}
