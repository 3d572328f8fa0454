package transport

import (
	"time"

	"golang.org/x/sys/unix"
)

func (s *socket) path() (p path) {
	if s.raw == nil {
		return p
	}
	_ = s.raw.conn.Control(func(fd uintptr) { // the next write reports a closed socket
		queued, err := unix.IoctlGetInt(int(fd), unix.SIOCOUTQ)
		if err != nil || queued == 0 {
			return
		}
		// With no packet under way the peer may have stopped reading. The write then blocks, and
		// has a deadline. Less than two full packets may wait for a delayed acknowledgement.
		if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil && info.Unacked > 0 && queued >= 2*int(info.Snd_mss) {
			p = path{info.Bytes_acked, queued, time.Duration(info.Min_rtt) * time.Microsecond}
		}
	})
	return p
}
