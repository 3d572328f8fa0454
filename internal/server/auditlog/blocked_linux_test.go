package auditlog

import (
	"bufio"
	"bytes"
	"io"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/tagma-db/tagma/internal/lab/launch"
	"github.com/tagma-db/tagma/internal/state/trail"
)

func TestFullDisk(t *testing.T) {
	withRig(t, func(r *rig) {
		check(r.t, os.Symlink("/dev/full", r.o.Path))
		r.run(1) // it starts and stops
		r.open()
		r.execute(0, 1)
		r.Executed(&trail.Slot{Seq: 2, RequestBytes: r.o.QueueBytes})
		r.execute(0, 3, 4)
		r.execute(5, 1)
		r.settle()
		blocked := r.Stats()
		check(r.t, os.Remove(r.o.Path))
		r.hangup <- syscall.SIGHUP
		r.settle()
		r.execute(0, 5)
		r.Close()
		r.require("0/1.0 0/1.1 0/3-4:overflow 5/1-1:overflow 0/5.0 0/5.1")
		if blocked != (Stats{Blocked: true, Dropped: 6}) || r.Stats() != (Stats{Dropped: 6, GapSlots: 3}) {
			r.t.Errorf("got %+v, and then %+v", blocked, r.Stats())
		}
	})
}

// The pipe fills in the middle of a line.
func TestStalledPipe(t *testing.T) {
	r := &rig{t: t, o: options(t)}
	check(t, syscall.Mkfifo(r.o.Path, 0o600))
	r.run(1) // without a reader
	reader, err := os.OpenFile(r.o.Path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	check(t, err)
	defer func() { check(t, reader.Close()) }()
	r.open()
	long := trail.Event{Kind: trail.AccessReset, Keyspace: []byte(strings.Repeat("k", 100<<10))}
	r.Executed(&trail.Slot{Seq: 1, Events: []trail.Event{long, long}})
	check(t, launch.Await(t.Context(), func() error {
		if !r.Stats().Blocked {
			return io.ErrNoProgress
		}
		return nil
	}))
	r.execute(0, 2, 3)
	// Close gives up on a blocked file, so it must wait until the lines have arrived.
	var text bytes.Buffer
	for lines := bufio.NewReader(io.TeeReader(reader, &text)); !strings.Contains(text.String(), `"slot":3,"n":1`); {
		_, err := lines.ReadBytes('\n')
		check(t, err)
	}
	r.Close()
	_, err = io.Copy(&text, reader)
	if got := summary(t, text.Bytes()); err != nil || got != threeSlots {
		t.Errorf("got %s, %v", got, err)
	}
}
