package testport

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"runtime"
	"syscall"
	"time"
)

const lowest, span = 10_000, 9_000

// Owner is the part of testing.TB that holds a reservation.
type Owner interface {
	Helper()
	Cleanup(func())
	Fatalf(format string, args ...any)
}

// Address reserves a host:port until the test ends.
func Address(t Owner) string {
	t.Helper()
	return address(Range(t, 1))
}

// Range reserves n consecutive ports of 127.0.0.1 until the test ends and returns the first.
func Range(t Owner, n int) int {
	t.Helper()
	var err error
	for range 100 {
		first := lowest + rand.IntN(span)
		err = nil
		for i := 0; i < n && err == nil; i++ {
			err = reserve(t, first+i)
		}
		if err == nil {
			return first
		}
	}
	t.Fatalf("found no %d free ports: %v", n, err)
	return 0
}

// TakeTurn waits until no other test uses a cluster with fixed ports, and keeps others waiting until the test ends.
// The address is that of its first node. The wait has no limit, because the holder may be a long test.
func TakeTurn(t Owner, address string) {
	t.Helper()
	for poll := time.Tick(50 * time.Millisecond); ; <-poll {
		lock, err := net.ListenPacket("udp", address)
		if errors.Is(err, syscall.EADDRINUSE) {
			continue
		} else if err != nil {
			t.Fatalf("cannot lock %s: %v", address, err)
		}
		t.Cleanup(func() { _ = lock.Close() })
		return
	}
}

func reserve(t Owner, port int) error {
	lock, err := net.ListenPacket("udp", address(port))
	if err != nil {
		return err
	}
	t.Cleanup(func() { _ = lock.Close() })
	// A child forked meanwhile would keep the probe listening until it calls exec.
	// Elsewhere Listen may take this lock itself, which could deadlock.
	if runtime.GOOS == "linux" {
		syscall.ForkLock.RLock()
		defer syscall.ForkLock.RUnlock()
	}
	probe, err := net.Listen("tcp", address(port))
	if err != nil {
		return err
	}
	return probe.Close()
}

func address(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }
