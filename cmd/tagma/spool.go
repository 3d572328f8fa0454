package main

import (
	"bytes"
	"io"
	"log/slog"
	"sync/atomic"
	"time"
)

// spool passes lines on without waiting for whoever reads them: a node whose log nobody
// reads goes on. Lines that find no room are dropped, and counted in the log.
type spool struct {
	lines   chan []byte // nil asks for an answer in written
	written chan struct{}
	dropped atomic.Int64
}

const spoolLines = 4096 // that wait

// newSpool reports dropped lines to direct, which must not write to the spool.
func newSpool(to io.Writer, direct *slog.Logger) *spool {
	s := &spool{lines: make(chan []byte, spoolLines), written: make(chan struct{}, 1)}
	go func() {
		for line := range s.lines {
			if n := s.dropped.Swap(0); n > 0 {
				direct.Warn("log lines were dropped because the output was blocked", "lines", n)
			}
			if line != nil {
				to.Write(line)
			} else {
				s.written <- struct{}{}
			}
		}
	}()
	return s
}

func (s *spool) Write(line []byte) (int, error) {
	select {
	case s.lines <- bytes.Clone(line):
	default:
		s.dropped.Add(1)
	}
	return len(line), nil
}

// flush gives the reader a second for what waits. The process ends then.
func (s *spool) flush() {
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
