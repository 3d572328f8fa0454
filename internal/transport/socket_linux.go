package transport

import (
	"io"
	"net"
	"os"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// raw reads and writes a TCP connection by system calls that the Go scheduler
// is not told of. That is sound because a socket of package net never blocks
// in one. Being told, the scheduler would wake its monitor thread for every
// frame that reaches an idle process: a sixth of the time of a lone write.
type raw struct {
	conn    syscall.RawConn
	in, out transfer
}

// transfer is one direction: the arguments and results of its call, whose
// callers wait for each other.
type transfer struct {
	b     []byte
	n     int
	errno syscall.Errno
	call  func(fd uintptr) (over bool)
}

// newRaw returns nil for what is no TCP connection.
func newRaw(conn net.Conn) *raw {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return nil
	}
	access, err := tcp.SyscallConn()
	if err != nil {
		return nil
	}
	r := &raw{conn: access}
	r.in.call = func(fd uintptr) bool { return r.in.do(syscall.SYS_READ, fd) }
	r.out.call = func(fd uintptr) bool { r.out.do(syscall.SYS_WRITE, fd); return true }
	return r
}

// do makes the call and reports whether the descriptor was ready for it.
func (t *transfer) do(number, fd uintptr) bool {
	for {
		n, _, errno := syscall.RawSyscall(number, fd, uintptr(unsafe.Pointer(&t.b[0])), uintptr(len(t.b)))
		if errno == syscall.EINTR {
			continue
		}
		t.n, t.errno = int(n), errno
		return errno != syscall.EAGAIN
	}
}

// giveUp ends the connection once the other end has not acknowledged anything for so long:
// else the kernel tries for a quarter of an hour.
func (r *raw) giveUp(after time.Duration) {
	_ = r.conn.Control(func(fd uintptr) { // without it the link is only slower to find out
		_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(after.Milliseconds()))
	})
}

// limitUnsent has the kernel take no more bytes while it holds so many that it has not sent.
func (r *raw) limitUnsent(bytes int) {
	_ = r.conn.Control(func(fd uintptr) { // without it short frames only wait longer
		_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, bytes)
	})
}

// pathStats returns the bytes that TCP has sent again, and by how much the round trip
// exceeds the shortest one. Both are 0 if the connection is closed.
func (r *raw) pathStats() (retransmitted uint64, delay time.Duration) {
	info := r.tcpInfo()
	return info.Bytes_retrans, time.Duration(info.Rtt-min(info.Min_rtt, info.Rtt)) * time.Microsecond
}

// peerLeft reports whether the other end has closed or reset the connection.
func (r *raw) peerLeft() bool {
	state := r.tcpInfo().State
	return state == unix.BPF_TCP_CLOSE_WAIT || state == unix.BPF_TCP_CLOSE
}

// tcpInfo returns the kernel's figures, or zeros if the connection is closed.
func (r *raw) tcpInfo() (info unix.TCPInfo) {
	_ = r.conn.Control(func(fd uintptr) { // the next write reports a closed socket
		if read, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			info = *read
		}
	})
	return info
}

// patient has writes wait until the system takes something.
func (r *raw) patient() {
	r.out.call = func(fd uintptr) bool { return r.out.do(syscall.SYS_WRITE, fd) }
}

// read waits for bytes.
func (r *raw) read(b []byte) (int, error) {
	r.in.b = b
	err := r.conn.Read(r.in.call)
	r.in.b = nil
	switch {
	case err != nil:
		return 0, err
	case r.in.errno != 0:
		return 0, os.NewSyscallError("read", r.in.errno)
	case r.in.n == 0:
		return 0, io.EOF
	}
	return r.in.n, nil
}

// write writes what the system takes at once, perhaps nothing.
func (r *raw) write(b []byte) (int, error) {
	r.out.b = b
	err := r.conn.Write(r.out.call)
	r.out.b = nil
	switch {
	case err != nil:
		return 0, err
	case r.out.errno == syscall.EAGAIN:
		return 0, nil
	case r.out.errno != 0:
		return 0, os.NewSyscallError("write", r.out.errno)
	}
	return r.out.n, nil
}
