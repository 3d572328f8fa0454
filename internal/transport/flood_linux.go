package transport

import (
	"encoding/binary"
	"errors"
	"net"
	"os"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// screen is a TCP listener that makes a flood cheap. It closes stalled connections as bare
// descriptors. It is also in the runtime's poller only while Accept waits, because each arrival
// would otherwise wake the process during a pause. One goroutine at a time may accept.
type screen struct {
	addr  net.Addr
	flood *flood

	mu     sync.Mutex
	fd     int      // -1 after Close
	polled *os.File // the duplicate of fd on which Accept waits, or last waited
}

// screened takes over a TCP listener. It returns any other as it is.
func screened(l net.Listener, f *flood) net.Listener {
	tcp, ok := l.(*net.TCPListener)
	if !ok {
		return l
	}
	access, err := tcp.SyscallConn()
	if err != nil {
		return l
	}
	s := &screen{addr: l.Addr(), flood: f}
	if access.Control(func(fd uintptr) { s.fd, err = unix.FcntlInt(fd, unix.F_DUPFD_CLOEXEC, 0) }) != nil || err != nil {
		return l // which only costs more in a flood
	}
	_ = l.Close() // the duplicate keeps the socket open
	return s
}

// Addr implements net.Listener.
func (s *screen) Addr() net.Addr { return s.addr }

// Close implements net.Listener.
func (s *screen) Close() error {
	s.mu.Lock()
	fd, polled := s.fd, s.polled
	s.fd = -1
	s.mu.Unlock()
	if polled != nil {
		_ = polled.Close() // Accept may have closed it
	}
	return os.NewSyscallError("close", unix.Close(fd))
}

// Accept implements net.Listener. It returns errStalled for a connection that it has closed.
func (s *screen) Accept() (net.Conn, error) {
	fd, from, err := s.take()
	if errors.Is(err, unix.EAGAIN) {
		if failed := s.await(func(uintptr) bool {
			fd, from, err = s.take()
			return !errors.Is(err, unix.EAGAIN)
		}); failed != nil {
			return nil, failed
		}
	}
	if err != nil {
		return nil, os.NewSyscallError("accept", err)
	}
	if networkOf(hostOf(from)) == s.flood.from && helloOverdue(fd, helloPatience) {
		_, _ = unix.Write(fd, busyAlert) // the dialer may only be slow
		_ = unix.Close(fd)
		return nil, errStalled
	}
	file := os.NewFile(uintptr(fd), "connection")
	defer func() { _ = file.Close() }() // the connection has a duplicate
	c, err := net.FileConn(file)
	if err == nil && c.RemoteAddr() == nil {
		_ = c.Close() // the other end has reset it
		return nil, errReset
	}
	return c, err
}

// take returns the next connection of the kernel's queue, without waiting.
func (s *screen) take() (fd int, from syscall.Sockaddr, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for {
		// Package unix would ask the kernel for the protocol of each connection.
		fd, from, err = syscall.Accept4(s.fd, unix.SOCK_CLOEXEC)
		if !errors.Is(err, unix.EINTR) && !errors.Is(err, unix.ECONNABORTED) {
			return fd, from, err
		}
	}
}

// await calls done whenever a connection may have arrived, until it reports true.
func (s *screen) await(done func(uintptr) bool) error {
	s.mu.Lock()
	fd, err := unix.FcntlInt(uintptr(s.fd), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		s.mu.Unlock()
		return os.NewSyscallError("dup", err)
	}
	polled := os.NewFile(uintptr(fd), "listener")
	s.polled = polled
	s.mu.Unlock()
	defer func() { _ = polled.Close() }() // Close may have done so
	access, err := polled.SyscallConn()
	if err != nil {
		return err
	}
	return access.Read(done)
}

func hostOf(address syscall.Sockaddr) net.Addr {
	switch a := address.(type) {
	case *syscall.SockaddrInet4:
		return &net.TCPAddr{IP: a.Addr[:]}
	case *syscall.SockaddrInet6:
		return &net.TCPAddr{IP: a.Addr[:]}
	}
	return nil
}

// helloOverdue reports whether a connection, of which nothing has been read, lacks a part of its
// first TLS record and has been silent for at least so long.
func helloOverdue(fd int, silence time.Duration) bool {
	info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
	if err != nil || time.Duration(info.Last_data_recv)*time.Millisecond < silence {
		return false
	}
	var header [5]byte // type, version and length
	queued, err := unix.IoctlGetInt(fd, unix.SIOCINQ)
	if err == nil && queued >= len(header) {
		_, _, err = unix.Recvfrom(fd, header[:], unix.MSG_PEEK|unix.MSG_DONTWAIT)
	}
	return err == nil && queued < len(header)+int(binary.BigEndian.Uint16(header[3:]))
}
