package main

import (
	"bytes"
	"context"
	"net"
	"time"
)

// delayedConn delivers what is written after a fixed time. Unlike fault.delay it models
// distance: later bytes do not wait for the delay of earlier ones.
type delayedConn struct {
	net.Conn
	ctx     context.Context
	latency time.Duration
	queue   chan delayedWrite
}

type delayedWrite struct {
	due  time.Time
	data []byte
}

// withLatency delays the writes to c until ctx ends.
func withLatency(ctx context.Context, c net.Conn, latency time.Duration) net.Conn {
	if latency == 0 {
		return c
	}
	ctx, cancel := context.WithCancel(ctx)
	d := &delayedConn{c, ctx, latency, make(chan delayedWrite, 1024)}
	go func() {
		defer cancel()
		for {
			select {
			case <-ctx.Done():
				return
			case w := <-d.queue:
				sleep(ctx, time.Until(w.due))
				if _, err := c.Write(w.data); err != nil {
					return
				}
			}
		}
	}()
	return d
}

func (d *delayedConn) Write(p []byte) (int, error) {
	select {
	case d.queue <- delayedWrite{time.Now().Add(d.latency), bytes.Clone(p)}:
		return len(p), nil
	case <-d.ctx.Done():
		return 0, net.ErrClosed
	}
}
