package transport

import (
	"time"

	"golang.org/x/sys/unix"
)

func (s *socket) path() path {
	if s.raw == nil {
		return path{}
	}
	queued := 0
	_ = s.raw.conn.Control(func(fd uintptr) { // the next write reports a closed socket
		queued, _ = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ)
	})
	if queued == 0 {
		return path{}
	}
	// With no packet under way the peer may have stopped reading. The write then blocks, and
	// has a deadline. Less than two full packets may wait for a delayed acknowledgement.
	info := s.raw.tcpInfo()
	if info.Unacked == 0 || queued < 2*int(info.Snd_mss) {
		return path{}
	}
	return path{info.Bytes_acked, queued, time.Duration(info.Min_rtt) * time.Microsecond}
}
