package admission

import (
	"cmp"
	"net/netip"
	"slices"
)

// A server holds as many links as it has memory and file descriptors for, and one key may use them all.
// When it is full, it must choose between a newcomer and an established link. Closing a link for an
// equal newcomer would only make its owner come back and close the next, so the server ranks links:
//
//  1. A key with more links is heavier. A key is guaranteed an eighth of the links, but at least
//     MinKeyShare, and all keys beyond that weigh the same.
//  2. Among keys of one weight, a network with more links of its key is heavier. Each is guaranteed
//     OriginShare, and all beyond that weigh the same. This comes second, because one party may have many networks.
//  3. The heaviest link goes, and among equals the newest. So a newcomer gets in only if it is
//     lighter than an established link. The link that it displaces cannot do the same when it returns.
//
// For example, a server has room for 1,000 links, of which a fleet with one key has 800. Another key opens
// 200 from one address, and is then refused. A new host of the fleet, at a new address, displaces the newest of those 200.
const (
	// MinKeyShare is the links of a small application. It can run on a server that others have filled, and
	// a server with fewer links gains nothing by holding newcomers back.
	MinKeyShare = 64
	// heavyKeys is how many large fleets can all have their guaranteed share at once.
	heavyKeys = 8
	// OriginShare allows for a host's old and new process in a rollout, and for the links that crashes leave behind.
	// A protected key has as many links that come before those of all other keys.
	OriginShare = 4
	// protectedSpare is by how many links those may exceed the limit. Otherwise an operator
	// who asks a full cluster for its status would cost some client all its links.
	protectedSpare = 16
)

// origin is a key at one network. Hosts that share a key can be told apart only by their addresses.
type origin struct {
	key  Key
	from netip.Prefix
}

// linkTable has the proven connections of a server.
type linkTable[S any] struct {
	protected, retired func(Key) bool

	origins map[origin]*originLinks[S] // those with a link
	keys    map[Key]*keyLinks          // likewise
	list    []*originLinks[S]          // the values of origins, in no order
	count   int
	added   uint64 // links, ever
}

type keyLinks struct {
	count   int
	retired bool // when its latest link came
}

type originLinks[S any] struct {
	ofKey *keyLinks
	links []*Conn[S] // oldest first
	at    int        // in linkTable.list
}

func newLinkTable[S any](protected, retired func(Key) bool) linkTable[S] {
	return linkTable[S]{protected: protected, retired: retired, origins: map[origin]*originLinks[S]{}, keys: map[Key]*keyLinks{}}
}

func (t *linkTable[S]) add(c *Conn[S]) {
	if t.keys[c.key] == nil {
		t.keys[c.key] = new(keyLinks)
	}
	if t.origins[c.origin] == nil {
		t.origins[c.origin] = &originLinks[S]{ofKey: t.keys[c.key], at: len(t.list)}
		t.list = append(t.list, t.origins[c.origin])
	}
	own := t.origins[c.origin]
	t.count, t.added = t.count+1, t.added+1
	c.number = t.added
	own.ofKey.count++
	own.ofKey.retired = t.retired(c.key)
	own.links = append(own.links, c)
}

// remove stops counting a connection, if it is counted.
func (t *linkTable[S]) remove(c *Conn[S]) {
	own := t.origins[c.origin]
	if own == nil {
		return
	}
	at := slices.Index(own.links, c)
	if at < 0 {
		return
	}
	t.count--
	own.ofKey.count--
	own.links = slices.Delete(own.links, at, at+1)
	if len(own.links) == 0 {
		last := len(t.list) - 1
		t.list[own.at], t.list[last].at = t.list[last], own.at
		t.list = slices.Delete(t.list, last, last+1)
		delete(t.origins, c.origin)
	}
	if own.ofKey.count == 0 {
		delete(t.keys, c.key)
	}
}

// of counts the links of a key.
func (t *linkTable[S]) of(key Key) int {
	if own := t.keys[key]; own != nil {
		return own.count
	}
	return 0
}

// weight orders links by which goes first.
type weight struct {
	key, network int
	number       uint64
}

func (a weight) above(b weight) bool {
	return cmp.Or(a.key-b.key, a.network-b.network, cmp.Compare(a.number, b.number)) > 0
}

// keyWeight is that of a key which is not protected. A retired key is the heaviest.
func (t *linkTable[S]) keyWeight(own *keyLinks) int {
	keyShare := max(MinKeyShare, t.count/heavyKeys)
	if own.retired {
		return OriginShare + keyShare + 2
	}
	return OriginShare + min(own.count, keyShare+1)
}

// heaviest returns the link that goes first. The table must not be empty.
func (t *linkTable[S]) heaviest() (link *Conn[S]) {
	var highest weight
	for _, own := range t.list {
		newest := own.links[len(own.links)-1]
		w := weight{t.keyWeight(own.ofKey), min(len(own.links), OriginShare+1), newest.number}
		if w.above(highest) && own.ofKey.count <= OriginShare && t.protected(newest.key) { // asked last, because it takes a lock
			w.key = own.ofKey.count
		}
		if w.above(highest) {
			link, highest = newest, w
		}
	}
	return link
}

// leftover returns the oldest link of a protected key that has more than it is guaranteed, or nil.
// A crashed host may have left it behind, and it must not keep that host out.
func (t *linkTable[S]) leftover(key Key) (link *Conn[S]) {
	if t.of(key) <= OriginShare || !t.protected(key) {
		return nil
	}
	for _, own := range t.list {
		if oldest := own.links[0]; oldest.key == key && (link == nil || oldest.number < link.number) {
			link = oldest
		}
	}
	return link
}
