package gateway

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tagma-db/tagma/internal/base/monitorhttp"
	"github.com/tagma-db/tagma/internal/transport"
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
	handshakes *monitorhttp.HandshakeLog
}

// queue is a net.Listener whose connections somebody else accepts.
type queue struct {
	*splitter
	conns  chan net.Conn
	closed context.Context
	close  context.CancelFunc
}

func newQueue(s *splitter) *queue {
	q := &queue{splitter: s, conns: make(chan net.Conn)}
	q.closed, q.close = context.WithCancel(context.Background())
	return q
}

func newSplitter(t *connectionTable, handshakes *monitorhttp.HandshakeLog) *splitter {
	s := &splitter{connectionTable: t, handshakes: handshakes, over: make(chan struct{})}
	s.grpc, s.http = newQueue(s), newQueue(s)
	return s
}

// serve accepts until ctx ends.
func (s *splitter) serve(ctx context.Context, l net.Listener) error {
	context.AfterFunc(ctx, func() { l.Close() })
	for {
		c, err := l.Accept()
		if err == nil {
			host, _, _ := net.SplitHostPort(c.RemoteAddr().String()) // empty for a Unix socket
			if b := s.enter(c, host); b != nil {
				go s.sort(b)
			} else {
				s.turnAway(c)
			}
			continue
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(acceptPause): // there may be no descriptor left for a moment
		}
	}
}

// firstCallTime is how long the connections that were accepted just before a shutdown have to begin a call.
const firstCallTime = 250 * time.Millisecond

// awaitFirstCalls follows the closing of the listeners. A proxy sends its request as soon as it
// has connected, and could not tell whether a gateway that dropped it had executed it.
func (s *splitter) awaitFirstCalls(ctx context.Context) {
	select {
	case <-ctx.Done():
	case <-s.over:
	case <-time.After(firstCallTime):
	}
}

// maxRefusing bounds the connections beyond the limit that are kept to be told so.
const maxRefusing = 64

// turnAway closes a connection beyond the limit, after a status 503 if it speaks HTTP/1. A gRPC
// client gets no answer: it then backs off and keeps its calls, or tries another gateway.
func (s *splitter) turnAway(c net.Conn) {
	s.refuse(connectionLimit)
	select {
	case s.refusing <- struct{}{}:
	default:
		_ = c.Close() // nothing was read or written
		return
	}
	go func() {
		defer func() { _ = c.Close(); <-s.refusing }()
		first := make([]byte, 4)
		_ = c.SetDeadline(time.Now().Add(prefaceTime)) // fails only if it is closed
		if _, err := io.ReadFull(c, first); err != nil || string(first) == preface[:4] {
			return
		}
		if connectionLimit.writeRefusal(c) == nil {
			_, _ = io.CopyN(io.Discard, c, 2*maxRequest) // closing with unread bytes would reset the connection
		}
	}()
}

// writeRefusal answers an HTTP/1 request that no handler will see.
func (l limit) writeRefusal(to io.Writer) error {
	body := fmt.Sprintf(`{"error":%q,"outcome":"not done","next":"try again"}`, l)
	_, err := fmt.Fprintf(to, "HTTP/1.1 503 Service Unavailable\r\nContent-Type: application/json\r\nRetry-After: 1\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
	return err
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
	outer := conf.Clone()
	outer.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		current, err := configFor(conf, hello)
		if err != nil {
			return nil, err
		}
		current = current.Clone()
		current.NextProtos = []string{"http/1.1"}
		if slices.Contains(hello.SupportedProtos, "h2") && !slices.Contains(hello.SupportedProtos, "http/1.1") {
			current.NextProtos = []string{"h2"}
		}
		return current, nil
	}
	return outer
}

// configFor returns the configuration that applies to a client now, which may have other CAs than conf.
func configFor(conf *tls.Config, hello *tls.ClientHelloInfo) (*tls.Config, error) {
	if conf.GetConfigForClient == nil {
		return conf, nil
	}
	current, err := conf.GetConfigForClient(hello)
	return cmp.Or(current, conf), err
}

// handshake completes the TLS handshake if c has one, and logs its failure.
func (s *splitter) handshake(c net.Conn) error {
	secure, ok := c.(*tls.Conn)
	if !ok {
		return nil
	}
	err := secure.Handshake()
	if err != nil && !errors.Is(err, net.ErrClosed) { // the gateway itself closes connections at its limits
		s.handshakes.Failed(c.RemoteAddr().String(), err.Error())
	}
	return err
}

func (s *splitter) sort(c *connection) {
	first := make([]byte, len(preface))
	c.SetDeadline(time.Now().Add(prefaceTime)) // TLS greets within
	if s.handshake(c.Conn) != nil {
		_ = c.Close() // it has failed already
		return
	}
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
	c.rest = io.MultiReader(strings.NewReader(string(first[:n])), c.Conn)
	q := s.http
	if string(first[:n]) == preface {
		q = s.grpc
		c.useHTTP2()
	}
	q.give(c)
}

// give hands a connection to whoever accepts.
func (q *queue) give(c net.Conn) {
	select {
	case q.conns <- c:
	case <-q.closed.Done():
		c.Close()
	}
}

// dial makes a connection within this process that gRPC serves.
func (s *splitter) dial() (net.Conn, error) {
	here, there := net.Pipe()
	c := s.enter(there, inProcess)
	c.useHTTP2()
	go s.grpc.give(c)
	return here, nil
}

// Close ends all that accept.
func (s *splitter) Close() error {
	s.grpc.close()
	s.http.close()
	s.once.Do(func() { close(s.over) })
	return nil
}

// Close implements net.Listener. The other queue stays open.
func (q *queue) Close() error {
	q.close()
	return nil
}

// Accept implements net.Listener.
func (q *queue) Accept() (net.Conn, error) {
	select {
	case c := <-q.conns:
		return c, nil
	case <-q.closed.Done():
		return nil, net.ErrClosed
	}
}

// Addr implements net.Listener.
func (q *queue) Addr() net.Addr { return &net.TCPAddr{} }
