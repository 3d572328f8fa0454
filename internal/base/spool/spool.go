package spool

import (
	"bytes"
	"io"
	"log/slog"
	"sync/atomic"
	"time"
)

// Writer passes lines on without waiting for whoever reads them: a node whose log nobody
// reads goes on. Lines that find no room are dropped, and counted in the log.
type Writer struct {
	lines   chan []byte // nil asks for an answer in written
	written chan struct{}
	dropped atomic.Int64
}

const spoolLines = 4096 // that wait

// New reports dropped lines to direct, which must not write to the spool.
func New(to io.Writer, direct *slog.Logger) *Writer {
	s := &Writer{lines: make(chan []byte, spoolLines), written: make(chan struct{}, 1)}
	go func() {
		for line := range s.lines {
			if n := s.dropped.Swap(0); n > 0 {
				direct.Warn("log lines were dropped because the output was blocked", "lines", n)
			}
			if line != nil {
				_, _ = to.Write(line) // there is nowhere to report a failure
			} else {
				s.written <- struct{}{}
			}
		}
	}()
	return s
}

// Write queues a line, or drops it. It never fails.
func (s *Writer) Write(line []byte) (int, error) {
	select {
	case s.lines <- bytes.Clone(line):
	default:
		s.dropped.Add(1)
	}
	return len(line), nil
}

// Flush gives the reader a second for what waits. The process ends then.
func (s *Writer) Flush() {
	over := time.After(time.Second)
	select {
	case s.lines <- nil:
	case <-over:
		return
	}
	select {
	case <-s.written:
	case <-over:
	}
}
