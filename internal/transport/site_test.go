package transport

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tagma-db/tagma/internal/base/admission"
	"github.com/tagma-db/tagma/internal/base/fdlimit"
)

// The seeds of keys that a site treats in a special way. It allows all others as clients.
const (
	operatorSeed = 200
	retiredSeed  = 201
	strangerSeed = 202
)

// site is a server in virtual time, to which hosts connect from numbered addresses.
type site struct {
	*Server
	t       *testing.T
	key     Key
	budget  *fdlimit.Budget
	network *pipes
	delay   atomic.Int64 // of ServerOptions.Delay
	revoked atomic.Bool  // all keys are

	mu      sync.Mutex
	clients map[byte]*party
	opened  []net.Conn
}

func withSite(t *testing.T, maxLinks int, test func(*testing.T, *site)) {
	withExtraLinks(t, maxLinks, 0, test)
}

func withExtraLinks(t *testing.T, maxLinks, extra int, test func(*testing.T, *site)) {
	bubble(t, func(t *testing.T, _, b *party, network *pipes) {
		s := &site{t: t, key: b.id.Key(), network: network, clients: map[byte]*party{}, budget: fdlimit.NewBudget(func() int { return 1 << 16 })}
		is := func(seed byte) func(Key) bool {
			key := s.client(seed).id.Key()
			return func(other Key) bool { return other == key }
		}
		stranger, all := is(strangerSeed), s.budget.Unreserved()
		s.Server = serveWithin(s.budget, ServerOptions{Identity: b.id, Inbox: b.inbox, MaxLinks: maxLinks, ExtraLinks: extra,
			Delay: func() time.Duration { return time.Duration(s.delay.Load()) },
			Allow: func(key Key) bool { return !stranger(key) && !s.revoked.Load() }, Protected: is(operatorSeed), Retired: is(retiredSeed)}, network)
		defer func() {
			err := s.Close()
			for _, c := range s.opened {
				err = errors.Join(err, c.Close())
			}
			if err != nil || !s.budget.Account(nil).Use(all) {
				t.Errorf("the closed server keeps descriptors: %v", err)
			}
			if len(s.conns)+len(s.rooms)+s.Load().Links+len(s.acceptor.Applicants())+s.Load().Waiting > 0 {
				t.Error("the closed server remembers connections")
			}
		}()
		test(t, s)
	})
}

func (s *site) settle() { synctest.Wait() }

func (s *site) client(seed byte) *party {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.clients[seed] == nil {
		s.clients[seed] = newParty(s.t, seed)
	}
	return s.clients[seed]
}

func hostAddress(host int) net.TCPAddr {
	return net.TCPAddr{IP: net.IPv4(10, 0, byte(host>>8), byte(host))}
}

func hostNetwork(host int) netip.Prefix { return networkOf(new(hostAddress(host))) }

// open makes a connection that says nothing.
func (s *site) open(host int) net.Conn {
	near, far := net.Pipe()
	s.mu.Lock()
	s.opened = append(s.opened, near)
	s.mu.Unlock()
	select {
	case s.network.conns <- &from{far, hostAddress(host)}:
	case <-s.network.done:
		_ = far.Close() // the dialer sees that
	}
	return near
}

// indebt closes the gate of a host's network for so long.
func (s *site) indebt(host int, debt time.Duration) {
	limiter, _ := s.standing(hostNetwork(host))
	s.Server.mu.Lock()
	defer s.Server.mu.Unlock()
	setDebt(limiter, debt)
}

func setDebt(l *admission.Limiter, debt time.Duration) {
	*l = admission.Limiter{}
	l.Charge(time.Now(), admission.Rate{Gap: debt}, 1, debt)
}

func (s *site) standing(network netip.Prefix) (_ *admission.Limiter, suspect bool) {
	s.Server.mu.Lock()
	defer s.Server.mu.Unlock()
	return s.acceptor.Standing(network, time.Now())
}

// stall makes connections that send a hello, and then read and write nothing more.
func (s *site) stall(host, count int) {
	var hello recorder
	_ = tls.Client(&hello, s.client(1).id.clientConfig(s.key)).Handshake() // it fails at the first read
	for range count {
		if _, err := s.open(host).Write(hello.written); err != nil {
			s.t.Fatal(err)
		}
	}
	s.settle()
}

// recorder keeps what is written to it, and never answers.
type recorder struct {
	net.Conn
	written []byte
}

func (r *recorder) Write(b []byte) (int, error) {
	r.written = append(r.written, b...)
	return len(b), nil
}

func (r *recorder) Read([]byte) (int, error) { return 0, io.EOF }

func claimProtection(c *tls.Config) { c.NextProtos = append(c.NextProtos, protectedClaim) }

// attempt is the outcome of one attempt to connect.
type attempt struct {
	kind Kind // 0 if it succeeded
	took time.Duration
	conn *conn
}

// connect makes one attempt with the key of a seed, as a dialer does.
func (s *site) connect(seed byte, host int, changes ...func(*tls.Config)) attempt {
	began, config := time.Now(), s.client(seed).id.clientConfig(s.key)
	config.CurvePreferences = []tls.CurveID{tls.X25519} // cheaper, for tests with many connections
	for _, change := range changes {
		change(config)
	}
	c := newConn(s.open(host), tls.Client, config, NewInbox(0))
	kind, err := awaitWelcome(c)
	if err != nil {
		c.shut()
	}
	return attempt{kind, time.Since(began), c}
}

// connectAll makes so many attempts at once, from the hosts that hostOf names. It returns the
// connections that were made, and how long that took.
func (s *site) connectAll(seed byte, count int, hostOf func(i int) int) (made []*conn, took time.Duration) {
	began, results := time.Now(), make(chan attempt)
	for i := range count {
		go func() { results <- s.connect(seed, hostOf(i)) }()
	}
	for range count {
		if got := <-results; got.kind == 0 {
			made = append(made, got.conn)
		}
	}
	s.settle()
	return made, time.Since(began)
}

func oneHost(host int) func(int) int { return func(int) int { return host } }

func hostsFrom(first int) func(int) int { return func(i int) int { return first + i } }

// linksOf returns how many links the key of a seed has.
func (s *site) linksOf(seed byte) int {
	key := s.client(seed).id.Key()
	s.settle()
	s.Server.mu.Lock()
	defer s.Server.mu.Unlock()
	if len(s.conns) != s.acceptor.Occupancy().Links+len(s.acceptor.Applicants()) {
		s.t.Fatalf("%d connections are open, and %d counted", len(s.conns), s.acceptor.Occupancy().Links+len(s.acceptor.Applicants()))
	}
	return s.acceptor.LinksOf(key)
}

// attempts makes so many attempts in a row with a key, which must then have want links.
func (s *site) attempts(seed byte, host, attempts, want int) {
	s.t.Helper()
	for range attempts {
		if got := s.connect(seed, host); got.kind != 0 && got.kind != AtCapacity {
			s.t.Fatalf("key %d: %v", seed, got.kind)
		}
	}
	if got := s.linksOf(seed); got != want {
		s.t.Fatalf("key %d has %d links, want %d", seed, got, want)
	}
}
