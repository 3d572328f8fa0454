package transport

import (
	"crypto/tls"
	"encoding/binary"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"
	"unsafe"

	"github.com/tagma-db/tagma/internal/base/flow"
)

// A key may have thousands of connections, so none of them may hold much by itself.
func TestManyConnectionsOfOneKeyShareItsBounds(t *testing.T) {
	const connections = 3 * spareChunks
	withSite(t, 0, func(t *testing.T, s *site) {
		made, _ := s.connectAll(1, connections, hostsFrom(1))
		for _, c := range made { // each promises a frame, and sends none of it
			if _, err := c.tls.Write(binary.BigEndian.AppendUint32(nil, chunkBytes)); err != nil {
				t.Fatal(err)
			}
		}
		other := s.connect(1, 0)
		if _, err := other.conn.tls.Write([]byte{0, 0, 0, 1, 'x'}); err != nil {
			t.Fatal(err)
		}
		s.settle()
		inbox := s.options.Inbox
		if got := inbox.Drain(nil, 2); len(got) != 1 {
			t.Errorf("%d small frames have passed", len(got))
		}
		inbox.mu.Lock()
		reading := inbox.sources[s.client(1).id.Key()].reading[medium]
		inbox.mu.Unlock()
		if reading.used != spareChunks || len(reading.waiting) != connections-spareChunks {
			t.Errorf("%d frames are allocated, and %d wait", reading.used, len(reading.waiting))
		}
		for _, c := range made {
			go func() { _, _ = c.tls.Write(make([]byte, chunkBytes)) }() // the count below shows a failure
		}
		s.settle()
		frames := inbox.Drain(nil, connections)
		if bytes := len(frames) * chunkBytes; bytes > defaultInboxBytes+spareChunks*chunkBytes || len(frames) == connections {
			t.Errorf("%d bytes wait in the inbox", bytes)
		}
		if s.settle(); len(inbox.Drain(frames, connections)) != connections {
			t.Error("the other frames do not follow")
		}
	})
}

func TestSendQueuesOfOneKeyShareABound(t *testing.T) {
	var shared room
	queues := make([]queue, 1000)
	for i := range queues {
		queues[i].init()
		queues[i].share(&shared)
		queues[i].push([][]byte{make([]byte, chunkBytes)})
	}
	if held := shared.cost.Load(); held > maxQueue+spareChunks*(chunkBytes+frameOverhead) || held < maxQueue {
		t.Errorf("the queues hold %d bytes", held)
	}
	for i := len(queues) - 100; i < len(queues); i++ { // together they exceed what is left of the bound
		if !queues[i].push([][]byte{make([]byte, smallFrame)}) {
			t.Fatal("an empty queue refuses a small frame")
		}
	}
}

func TestIdleConnectionHoldsNoBuffer(t *testing.T) {
	withSite(t, 0, func(t *testing.T, s *site) {
		peer := s.connect(1, 1).conn
		if _, err := peer.tls.Write([]byte{0, 0, 0, 1, 'x', 0, 0, 0, 1, 'y'}); err != nil {
			t.Fatal(err)
		}
		s.settle()
		link := s.options.Inbox.Drain(nil, 2)[1].From
		link.Send([]byte("answer"))
		r := pooledReader{from: peer.tls}
		frame, err := readFrame(&r, make([]byte, headerBytes), always)
		s.settle()
		c := link.conn.Load()
		c.writing.Lock()
		defer c.writing.Unlock()
		if err != nil || !slices.Equal(frame, []byte("answer")) || r.buffer != nil || c.out.buffer != nil {
			t.Errorf("read %q, %v; buffers are held: %t, %t", frame, err, r.buffer != nil, c.out.buffer != nil)
		}
	})
}

func TestServerKeepsLittleOfAHandshake(t *testing.T) {
	withURIs := func(count, length int) func(*tls.Config) {
		id, err := newIdentity(privateKey(1), privateKey(1), slices.Repeat([]*url.URL{{Scheme: "a", Opaque: strings.Repeat("b", length)}}, count)...)
		if err != nil {
			t.Fatal(err)
		}
		return func(c *tls.Config) { c.Certificates = []tls.Certificate{id.certificate} }
	}
	for name, change := range map[string]func(*tls.Config){
		"a long hello": func(c *tls.Config) {
			c.NextProtos = append(c.NextProtos, slices.Repeat([]string{"a"}, handshakeQuota/2)...)
		},
		"a long certificate": withURIs(1, maxCertificate),
		"two URIs":           withURIs(2, 1),
		"a chain":            func(c *tls.Config) { c.Certificates = []tls.Certificate{twice(c.Certificates[0])} },
	} {
		withSite(t, 0, func(t *testing.T, s *site) {
			if got := s.connect(1, 1, change); got.kind == 0 {
				t.Errorf("%s is accepted", name)
			}
		})
	}
}

func twice(c tls.Certificate) tls.Certificate {
	c.Certificate = slices.Repeat(c.Certificate, 2)
	return c
}

func TestRingsOfAnIdleConnectionAreSmall(t *testing.T) {
	place := unsafe.Sizeof(Received{}) + unsafe.Sizeof([]byte{}) + 2*unsafe.Sizeof(time.Duration(0)) // the inbox, the send queue and its waits
	if kept := flow.KeptRing * place; kept > LinkBytes/4 {
		t.Errorf("after a burst they keep %d bytes", kept)
	}
}
