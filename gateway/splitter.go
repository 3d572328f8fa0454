package gateway

import (
	"crypto/tls"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tagma-db/tagma/transport"
)

// preface is how every connection of HTTP/2 begins, and none of HTTP/1.
const preface = "PRI * HTTP/2.0"

// acceptPause is how long nobody is let in after that failed.
const acceptPause = 50 * time.Millisecond

// prefaceTime is how long a connection may take to show what it is.
const prefaceTime = 5 * time.Second

// splitter sorts the connections of one port: gRPC begins with HTTP/2's preface, the
// rest is JSON over HTTP/1.
type splitter struct {
	*connectionTable
	grpc, http *queue
	over       chan struct{}
	once       sync.Once
}

// queue is a net.Listener whose connections somebody else accepts.
type queue struct {
	*splitter
	conns chan net.Conn
}

func newSplitter(o Options) *splitter {
	s := &splitter{connectionTable: newConnectionTable(o), over: make(chan struct{})}
	s.grpc, s.http = &queue{s, make(chan net.Conn)}, &queue{s, make(chan net.Conn)}
	return s
}

// serve accepts until the splitter is closed.
func (s *splitter) serve(l net.Listener) error {
	go func() {
		<-s.over
		l.Close()
	}()
	go s.enforce(s.over)
	for {
		c, err := l.Accept()
		if err == nil {
			host, _, _ := net.SplitHostPort(c.RemoteAddr().String()) // empty for a Unix socket
			if b := s.enter(c, host); b != nil {
				go s.sort(b)
			} else {
				c.Close()
			}
			continue
		}
		select {
		case <-s.over:
			return err
		case <-time.After(acceptPause): // there may be no descriptor left for a moment
		}
	}
}

// directly accepts connections that cost less.
type directly struct{ net.Listener }

// Accept implements net.Listener.
func (l directly) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return transport.Direct(c), nil
}

// byProtocol has a client that also speaks HTTP/1 speak that: only gRPC's do not.
func byProtocol(conf *tls.Config) *tls.Config {
	rest, grpc := conf.Clone(), conf.Clone()
	rest.NextProtos, grpc.NextProtos = []string{"http/1.1"}, []string{"h2"}
	rest.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if slices.Contains(hello.SupportedProtos, "h2") && !slices.Contains(hello.SupportedProtos, "http/1.1") {
			return grpc, nil
		}
		return nil, nil
	}
	return rest
}

func (s *splitter) sort(c *connection) {
	first := make([]byte, len(preface))
	c.SetDeadline(time.Now().Add(prefaceTime)) // TLS greets within
	n, err := io.ReadFull(c, first[:4])
	if err == nil && string(first[:4]) == preface[:4] {
		n, err = io.ReadFull(c, first[4:])
		n += 4
	}
	if err != nil {
		c.Close()
		return
	}
	c.SetDeadline(time.Time{})
	c.certName = certName(c.Conn)
	q := s.http
	if string(first[:n]) == preface {
		q, c.streams = s.grpc, newStreamMeter(&c.memory)
	}
	c.rest = io.MultiReader(strings.NewReader(string(first[:n])), c.Conn)
	q.give(c)
}

// give hands a connection to whoever accepts.
func (q *queue) give(c net.Conn) {
	select {
	case q.conns <- c:
	case <-q.over:
		c.Close()
	}
}

// dial makes a connection within this process that gRPC serves.
func (s *splitter) dial() (net.Conn, error) {
	here, there := net.Pipe()
	c := s.enter(there, inProcess)
	c.streams = newStreamMeter(&c.memory)
	go s.grpc.give(c)
	return here, nil
}

// Close ends all that accept.
func (s *splitter) Close() error {
	s.once.Do(func() { close(s.over) })
	return nil
}

// Accept implements net.Listener.
func (q *queue) Accept() (net.Conn, error) {
	select {
	case c := <-q.conns:
		return c, nil
	case <-q.over:
		return nil, net.ErrClosed
	}
}

// Addr implements net.Listener.
func (q *queue) Addr() net.Addr { return &net.TCPAddr{} }
