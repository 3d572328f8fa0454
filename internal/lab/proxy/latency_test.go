package proxy

import (
	"io"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// TestDelayKeepsBackpressure: a sender whose link is stuck fills only the window.
func TestDelayKeepsBackpressure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		var window atomic.Int64
		delayed, written := withLatency(t.Context(), near, time.Second, &window), make(chan error, 10)
		window.Store(250) // links get their rates after the nodes have connected
		go func() {
			for range cap(written) {
				_, err := delayed.Write(make([]byte, 100))
				written <- err
			}
		}()
		if synctest.Wait(); len(written) != 3 {
			t.Errorf("%d writes of 100 bytes entered a window of 250", len(written))
		}
		if _, err := io.ReadFull(far, make([]byte, 100*cap(written))); err != nil {
			t.Error(err)
		}
	})
}
