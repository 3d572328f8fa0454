package bubble

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/state/storage"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// connect returns the two ends of a new connection.
func connect(t *testing.T, from, to *Host) (near, far net.Conn) {
	t.Helper()
	l, err := to.network.Listen(to.Address())
	check(t, err)
	near, err = from.Dial(t.Context(), to.Address())
	check(t, err)
	far, err = l.Accept()
	check(t, errors.Join(err, l.Close()))
	return near, far
}

func write(t *testing.T, c net.Conn, text string) {
	t.Helper()
	_, err := io.WriteString(c, text)
	check(t, err)
}

// expect reads for up to a minute.
func expect(t *testing.T, c net.Conn, want string, end error) {
	t.Helper()
	check(t, c.SetReadDeadline(time.Now().Add(time.Minute)))
	if got, err := io.ReadAll(c); string(got) != want || !errors.Is(err, end) {
		t.Fatalf("read %q and then %v, want %q and then %v", got, err, want, end)
	}
}

func TestCutPathHoldsBytesBack(t *testing.T) {
	Run(t, func(t *testing.T, n *Network) {
		a, b := n.NewHost(), n.NewHost()
		near, far := connect(t, a, b)
		repair := n.Impair(b, nil, Path{Cut: true})
		write(t, near, "held")
		expect(t, far, "", os.ErrDeadlineExceeded)
		write(t, far, string(make([]byte, window)))
		check(t, far.SetWriteDeadline(time.Now().Add(time.Minute)))
		if _, err := far.Write([]byte{0}); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("a write beyond the window: %v", err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := a.Dial(ctx, b.Address()); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("a dial across the cut: %v", err)
		}
		time.AfterFunc(time.Second, repair)
		check(t, near.Close())
		expect(t, far, "held", nil)
	})
}

func TestSlowPathKeepsTheOrder(t *testing.T) {
	Run(t, func(t *testing.T, n *Network) {
		a, b := n.NewHost(), n.NewHost()
		near, far := connect(t, a, b)
		repair, began := n.Impair(a, b, Path{Delay: time.Second, PerByte: time.Second}), time.Now()
		write(t, near, "slow")
		repair()
		write(t, near, " fast")
		check(t, near.Close())
		expect(t, far, "slow fast", nil)
		if took := time.Since(began).Truncate(time.Second); took != 5*time.Second {
			t.Errorf("four bytes took %v", took)
		}
	})
}

func TestHostWithoutPowerIsSilent(t *testing.T) {
	Run(t, func(t *testing.T, n *Network) {
		a, b := n.NewHost(), n.NewHost()
		near, far := connect(t, a, b)
		write(t, far, "before")
		b.PowerOff()
		write(t, far, "after")
		check(t, far.Close())
		expect(t, near, "before", os.ErrDeadlineExceeded)
		b.PowerOn()
		expect(t, near, "", syscall.ECONNRESET)
		if _, err := a.Dial(t.Context(), b.Address()); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("a dial without a listener: %v", err)
		}
	})
}

func TestInterruptedSyncKeepsNothing(t *testing.T) {
	name := filepath.Join(t.TempDir(), "file")
	check(t, os.WriteFile(name, []byte("a"), 0o600))
	d, err := NewDisk(filepath.Dir(name), func(int) int { return 0 })
	check(t, err)
	var left *Disk
	d.DuringSync(2, func() { left = d.Lose(storage.LossAll) })
	f, err := d.OpenReadWrite(name, "")
	check(t, err)
	for i, text := range []string{"b", "c"} {
		_, err := f.WriteAt([]byte(text), int64(1+i))
		check(t, errors.Join(err, f.SyncData()))
	}
	f, err = left.Open(name)
	check(t, err)
	if got, err := io.ReadAll(f); string(got) != "ab" || err != nil {
		t.Errorf("the file has %q (%v)", got, err)
	}
}
