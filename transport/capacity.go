package transport

import (
	"cmp"
	"errors"
	"net/netip"
	"slices"
)

// A server holds as many links as it has memory and file descriptors for, and one key may use them all.
// When it is full, it must choose between a newcomer and an established link. Closing a link for an
// equal newcomer would only make its owner come back and close the next, so the server ranks links:
//
//  1. A key with more links is heavier. A key is guaranteed an eighth of the links, but at least
//     minKeyShare, and all keys beyond that weigh the same.
//  2. Among keys of one weight, a network with more links of its key is heavier. Each is guaranteed
//     originShare, and all beyond that weigh the same. This comes second, because one party may have many networks.
//  3. The heaviest link goes, and among equals the newest. So a newcomer gets in only if it is
//     lighter than an established link. The link that it displaces cannot do the same when it returns.
//
// For example, a server has room for 1,000 links, of which a fleet with one key has 800. Another key opens
// 200 from one address, and is then refused. A new host of the fleet, at a new address, displaces the newest of those 200.

// LinkBytes is the memory that a server counts for each connection. An idle one needs a third of that.
const LinkBytes = 64 << 10

const (
	defaultMaxLinks = 4096

	// A server reserves file descriptors for so many connections, and borrows those of further ones.
	reservedUnproven = 16
	reservedLinks    = 32

	minKeyShare = 64
	originShare = 4

	// protectedPerKey is how many connections a protected key may have and still come before other keys.
	protectedPerKey = 4
	// protectedSpare is by how many links those may exceed ServerOptions.MaxLinks. Otherwise an operator
	// who asks a full cluster for its status would cost some client all its links.
	protectedSpare = 16
)

var errAtCapacity = errors.New("the node has no memory or file descriptors left for more connections")

// origin is a key at one network. Hosts that share a key can be told apart only by their addresses.
type origin struct {
	key  Key
	from netip.Prefix
}

// linkTable has the proven connections of a server. The server's mutex guards it.
type linkTable struct {
	protected, retired func(Key) bool

	origins map[origin]*originLinks // those with a link
	keys    map[Key]*keyLinks       // likewise
	count   int
	added   uint64 // links, ever
}

type keyLinks struct {
	count   int
	retired bool // when its latest link came
	room    room // of their send queues
}

type originLinks struct {
	ofKey *keyLinks
	links []numberedLink // oldest first
}

type numberedLink struct {
	conn   *conn
	number uint64 // rises with each link that the table gets
}

func (t *linkTable) add(c *conn, p origin) {
	if t.keys[p.key] == nil {
		t.keys[p.key] = new(keyLinks)
	}
	if t.origins[p] == nil {
		t.origins[p] = &originLinks{ofKey: t.keys[p.key]}
	}
	own := t.origins[p]
	t.count, t.added = t.count+1, t.added+1
	own.ofKey.count++
	own.ofKey.retired = t.retired(p.key)
	own.links = append(own.links, numberedLink{c, t.added})
	c.queue.share(&own.ofKey.room)
}

// remove stops counting a connection, if it is counted.
func (t *linkTable) remove(c *conn, p origin) {
	own := t.origins[p]
	if own == nil {
		return
	}
	at := slices.IndexFunc(own.links, func(l numberedLink) bool { return l.conn == c })
	if at < 0 {
		return
	}
	t.count--
	if own.links = slices.Delete(own.links, at, at+1); len(own.links) == 0 {
		delete(t.origins, p)
	}
	if own.ofKey.count--; own.ofKey.count == 0 {
		delete(t.keys, p.key)
	}
}

// rank orders links by which goes first.
type rank struct {
	key, network int // their weights
	number       uint64
}

func (a rank) above(b rank) bool {
	return cmp.Or(a.key-b.key, a.network-b.network, cmp.Compare(a.number, b.number)) > 0
}

// keyWeight is that of a key which is not protected. A retired key is the heaviest.
func (t *linkTable) keyWeight(own *keyLinks) int {
	keyShare := max(minKeyShare, t.count/8)
	if own.retired {
		return protectedPerKey + keyShare + 2
	}
	return protectedPerKey + min(own.count, keyShare+1)
}

// heaviest returns the link that goes first. The table must not be empty.
func (t *linkTable) heaviest() (link *conn, owner origin) {
	var highest rank
	for p, own := range t.origins {
		newest := own.links[len(own.links)-1]
		r := rank{t.keyWeight(own.ofKey), min(len(own.links), originShare+1), newest.number}
		if r.above(highest) && own.ofKey.count <= protectedPerKey && t.protected(p.key) { // asked last, because it takes a lock
			r.key = own.ofKey.count
		}
		if r.above(highest) {
			link, owner, highest = newest.conn, p, r
		}
	}
	return link, owner
}

// leftover returns the oldest link of a protected key that has more than it is guaranteed, or nil.
// A crashed host may have left it behind, and it must not keep that host out.
func (t *linkTable) leftover(key Key) (*conn, origin) {
	var link numberedLink
	var owner origin
	if t.keys[key].count <= protectedPerKey || !t.protected(key) {
		return nil, owner
	}
	for p, own := range t.origins {
		if p.key == key && (link.conn == nil || own.links[0].number < link.number) {
			link, owner = own.links[0], p
		}
	}
	return link.conn, owner
}

// eviction is a connection that the server no longer counts, and closes once it has released its lock.
type eviction struct {
	conn   *conn
	kind   Kind
	key    Key
	reason string
}

func (s *Server) evict(evictions ...eviction) {
	for _, e := range evictions {
		e.conn.shut()
		s.options.Event(newEvent(e.kind, e.key, e.conn.wire.RemoteAddr().String(), e.reason))
	}
}

// seat counts a connection that has proven its key, and closes another if that makes too many.
// It returns greeting, or a refusal if the connection itself is the one too many.
func (s *Server) seat(c *conn, key Key) (answer byte) {
	s.mu.Lock()
	s.prove(c)
	if s.refusesForDelay(key) {
		s.load.Overloaded++
		s.mu.Unlock()
		return overloadRefusal
	}
	most := max(s.options.MaxLinks, s.links.count)
	s.links.add(c, origin{key, c.wire.from})
	own, ceiling := s.links.keys[key], s.options.MaxLinks+max(s.options.ExtraLinks, 0)
	if own.count <= protectedPerKey && s.options.Protected(key) {
		most = ceiling + protectedSpare
	} else if own.count <= minKeyShare && !own.retired {
		most = max(most, ceiling)
	}
	out := s.surplusLinks(c, most)
	at := slices.IndexFunc(out, func(e eviction) bool { return e.conn == c })
	if at >= 0 {
		out = slices.Delete(out, at, at+1)
		s.load.Refused++
	}
	s.load.Displaced += uint64(len(out))
	s.mu.Unlock()
	s.evict(out...)
	if at >= 0 {
		return refusal
	}
	return greeting
}

// surplusLinks removes the links that are more than most, or have no descriptor. newcomer may be nil. The caller holds s.mu.
func (s *Server) surplusLinks(newcomer *conn, most int) (out []eviction) {
	for !s.linkFiles.Use(s.links.count) || s.links.count > most {
		c, p := s.links.heaviest()
		if c == newcomer {
			if old, owner := s.links.leftover(p.key); old != nil {
				c, p = old, owner
			}
		}
		s.links.remove(c, p)
		out = append(out, eviction{c, AtCapacity, p.key, "short of memory or file descriptors; closing a connection of a key that has more than its share"})
	}
	return out
}

// shed gives back the descriptors that the process needs for something else.
func (s *Server) shed() {
	s.mu.Lock()
	if s.closing.Err() != nil {
		s.mu.Unlock()
		return
	}
	s.running.Add(1) // Close waits for the events (T6)
	defer s.running.Done()
	links := s.surplusLinks(nil, s.links.count)
	s.load.Displaced += uint64(len(links))
	unproven, _ := s.surplusUnproven()
	s.mu.Unlock()
	s.evict(append(unproven, links...)...)
}

// Load is how full a server is, and whom it has turned away since it started.
type Load struct {
	Links    int // connections that have proven an allowed key
	MaxLinks int // ServerOptions.MaxLinks; the limit on open files may allow fewer
	Waiting  int // connections whose handshake has not begun because of the rate limit, or of ServerOptions.Delay

	Refused    uint64 // connections of allowed keys for which there was no room
	Overloaded uint64 // connections that were refused, or got no handshake, because of ServerOptions.Delay
	Displaced  uint64 // links that were closed to make room
	TurnedAway uint64 // connections that waited for a handshake and got none; their keys are unknown
}

// Load returns the server's counters. Any goroutine may call it, except from Protected and Retired.
func (s *Server) Load() Load {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.load
	l.Links, l.MaxLinks, l.Waiting = s.links.count, s.options.MaxLinks, s.handshakes.length()+s.reserve.length()
	return l
}
