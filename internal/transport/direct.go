package transport

import (
	"net"
	"sync"
)

// Direct returns a TCP connection whose reads and writes cost a busy process less, as those
// of links do; any other connection, or where the system offers no such calls, as it is.
func Direct(conn net.Conn) net.Conn {
	r := newRaw(conn)
	if r == nil {
		return conn
	}
	r.patient()
	return &direct{Conn: conn, raw: r}
}

type direct struct {
	net.Conn
	raw     *raw
	in, out sync.Mutex // raw has one caller a direction
}

// Read implements net.Conn.
func (d *direct) Read(b []byte) (int, error) {
	if len(b) == 0 {
		return 0, nil
	}
	d.in.Lock()
	defer d.in.Unlock()
	return d.raw.read(b)
}

// Write implements net.Conn.
func (d *direct) Write(b []byte) (n int, err error) {
	d.out.Lock()
	defer d.out.Unlock()
	for n < len(b) && err == nil {
		var some int
		some, err = d.raw.write(b[n:])
		n += some
	}
	return n, err
}
