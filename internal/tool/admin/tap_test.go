package admin_test

import (
	"bytes"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"math/big"
	"net"
	"regexp"
	"slices"
	"sync"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/transport"
)

// tap stands between one client key and the nodes of a test, and records all that the key receives, without TLS.
type tap struct {
	addresses map[int]string // for client.Options

	mu      sync.Mutex
	streams []*bytes.Buffer // one for each connection
}

func newTap(t *testing.T, c *testcluster.Cluster, key ed25519.PrivateKey) *tap {
	x, asClient := &tap{addresses: map[int]string{}}, tlsConfigOf(t, key)
	asClient.NextProtos = append(asClient.NextProtos, fmt.Sprint("tagma/1+protocol=", transport.Protocol))
	for id, n := range c.Genesis.Nodes {
		l, err := tls.Listen("tcp", "127.0.0.1:0", tlsConfigOf(t, c.Key(fmt.Sprint("node-", id))))
		must(t, err)
		t.Cleanup(func() { _ = l.Close() })
		x.addresses[id] = l.Addr().String()
		go func() {
			for from, err := l.Accept(); err == nil; from, err = l.Accept() {
				go x.relay(from, n.Address, asClient)
			}
		}()
	}
	return x
}

func tlsConfigOf(t *testing.T, key ed25519.PrivateKey) *tls.Config {
	template := &x509.Certificate{SerialNumber: big.NewInt(1)}
	der, err := x509.CreateCertificate(nil, template, template, key.Public(), key)
	must(t, err)
	return &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}},
		NextProtos: []string{"tagma/1+pieces"}, InsecureSkipVerify: true, SessionTicketsDisabled: true}
}

// relay ends when either side closes.
func (x *tap) relay(from net.Conn, address string, config *tls.Config) {
	defer func() { _ = from.Close() }()
	to, err := tls.Dial("tcp", address, config)
	if err != nil {
		return
	}
	go func() {
		_, _ = io.Copy(to, from)
		_ = to.Close()
	}()
	x.mu.Lock()
	stream := tapStream{x, new(bytes.Buffer)}
	x.streams = append(x.streams, stream.received)
	x.mu.Unlock()
	_, _ = io.Copy(from, io.TeeReader(to, stream))
}

type tapStream struct {
	tap      *tap
	received *bytes.Buffer
}

func (s tapStream) Write(p []byte) (int, error) {
	s.tap.mu.Lock()
	defer s.tap.mu.Unlock()
	return s.received.Write(p)
}

// find returns the distinct matches in what the key has received.
func (x *tap) find(pattern *regexp.Regexp) (found []string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, stream := range x.streams {
		found = append(found, pattern.FindAllString(stream.String(), -1)...)
	}
	slices.Sort(found)
	return slices.Compact(found)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
