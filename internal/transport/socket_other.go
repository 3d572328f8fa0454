//go:build !linux

package transport

import (
	"net"
	"time"
)

// raw is for Linux only; elsewhere every frame goes through the link's writer.
type raw struct{}

func newRaw(net.Conn) *raw { return nil }

func screened(l net.Listener, _ *flood) net.Listener { return l }

func (*raw) pathStats() (uint64, time.Duration) { return 0, 0 }

func (*raw) peerLeft() bool            { return false }
func (*raw) limitUnsent(int)           {}
func (*raw) patient()                  {}
func (*raw) giveUp(time.Duration)      {}
func (*raw) read([]byte) (int, error)  { panic("transport: no raw sockets here") }
func (*raw) write([]byte) (int, error) { panic("transport: no raw sockets here") }
