package transport

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"
)

// TestDirect: a direct connection carries more than the system takes at once, keeps its
// deadlines, and tells its end.
func TestDirect(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	dialed, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	accepted, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	here, there := Direct(dialed), Direct(accepted)
	defer there.Close()

	here.SetReadDeadline(time.Now().Add(time.Millisecond))
	if _, err := here.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("a read past its deadline: %v", err)
	}
	here.SetReadDeadline(time.Time{})

	sent := bytes.Repeat([]byte("tagma"), 4<<20)
	failed := make(chan error, 1)
	go func() {
		n, err := here.Write(sent)
		if err == nil && n != len(sent) {
			err = io.ErrShortWrite
		}
		here.Close()
		failed <- err
	}()
	got, err := io.ReadAll(there)
	if err := errors.Join(err, <-failed); err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got, sent) {
		t.Errorf("%d of %d bytes arrived, or others", len(got), len(sent))
	}
}
