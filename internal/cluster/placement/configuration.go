package placement

import (
	"crypto/sha256"
	"errors"
	"fmt"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/wire"
)

// maxText bounds an address and a zone, in bytes.
const maxText = 255

// Node is one member of a group.
type Node struct {
	Key     auth.PublicKey
	Address string // host:port, a hint: the key is who it is
	Zone    string // where it stands; may be empty
}

// Configuration is the members of a group in one epoch.
type Configuration struct {
	Epoch    uint64
	Previous wire.Digest // of the configuration before, zero for that of the genesis
	Nodes    []Node      // by replica, 1 to quorum.MaxN
}

// Encode is the configuration's only byte form.
func (c *Configuration) Encode() []byte {
	var w wire.Writer
	w.U64(c.Epoch)
	w.Raw(c.Previous[:])
	w.U16(uint16(len(c.Nodes)))
	for i := range c.Nodes {
		n := &c.Nodes[i]
		w.Raw(n.Key[:])
		w.Bytes([]byte(n.Address))
		w.Bytes([]byte(n.Zone))
	}
	return w.B
}

// Decode reads a configuration. Its keys may be registered, and differ.
func Decode(raw []byte) (*Configuration, error) { return decode(raw, codec.IsPrintable) }

func decode(raw []byte, isPrintable func(string) bool) (*Configuration, error) {
	r := wire.NewReader(raw)
	c := &Configuration{Epoch: r.U64(), Previous: r.Digest()}
	for range r.Count(quorum.MaxN, 40) {
		var n Node
		copy(n.Key[:], r.Raw(len(n.Key)))
		n.Address, n.Zone = text(&r, isPrintable), text(&r, isPrintable)
		c.Nodes = append(c.Nodes, n)
	}
	if err := r.Done(); err != nil {
		return nil, err
	}
	if len(c.Nodes) == 0 {
		return nil, errors.New("a configuration without members")
	}
	seen := map[auth.PublicKey]bool{}
	for i := range c.Nodes {
		key := c.Nodes[i].Key
		if seen[key] {
			return nil, fmt.Errorf("node %d has the key of another", i)
		}
		if err := auth.CheckKey(key); err != nil {
			return nil, fmt.Errorf("node %d: %w", i, err)
		}
		seen[key] = true
	}
	return c, nil
}

// text reads one line for people.
func text(r *wire.Reader, isPrintable func(string) bool) string {
	s := string(r.Bytes(maxText))
	if !isPrintable(s) {
		r.Fail()
	}
	return s
}

// Digest names the configuration.
func (c *Configuration) Digest() wire.Digest { return sha256.Sum256(c.Encode()) }

// Keys are the members' keys, by replica.
func (c *Configuration) Keys() []auth.PublicKey {
	keys := make([]auth.PublicKey, len(c.Nodes))
	for i := range c.Nodes {
		keys[i] = c.Nodes[i].Key
	}
	return keys
}

// Replace returns the configuration that follows c, with n in the place of
// replica id.
func (c *Configuration) Replace(id int, n Node) *Configuration {
	next := &Configuration{Epoch: c.Epoch + 1, Previous: c.Digest(), Nodes: append([]Node(nil), c.Nodes...)}
	next.Nodes[id] = n
	return next
}

// Follows refuses a configuration that does not come right after old.
func (c *Configuration) Follows(old *Configuration) error {
	switch {
	case c.Epoch != old.Epoch+1 || c.Previous != old.Digest():
		return fmt.Errorf("it follows another configuration than that of epoch %d, which is in force", old.Epoch)
	case len(c.Nodes) != len(old.Nodes):
		return fmt.Errorf("it has %d members and the group %d: a group's size does not change", len(c.Nodes), len(old.Nodes))
	}
	return nil
}

// Succeeds is like Follows, but also accepts one member more or fewer.
func (c *Configuration) Succeeds(old *Configuration) error {
	same := *c
	if grown := len(c.Nodes) - len(old.Nodes); grown == 1 || grown == -1 {
		same.Nodes = old.Nodes
	}
	return same.Follows(old)
}

// replaced lists the replicas whose keys differ between c and next, which has
// as many members.
func (c *Configuration) replaced(next *Configuration) (ids []int) {
	for i := range c.Nodes {
		if c.Nodes[i].Key != next.Nodes[i].Key {
			ids = append(ids, i)
		}
	}
	return ids
}
