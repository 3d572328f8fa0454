package placement

import (
	"bytes"
	"crypto/ed25519"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
)

func key(b byte) auth.Signer {
	return auth.NewSigner(ed25519.NewKeyFromSeed(bytes.Repeat([]byte{b}, 32)))
}

func first(n int) *Configuration {
	c := &Configuration{}
	for i := range n {
		c.Nodes = append(c.Nodes, Node{Key: key(byte(i + 1)).Public(), Address: "10.0.0.1:7400", Zone: "zürich"})
	}
	return c
}

// What decodes is encoded the same again; what is damaged is refused or differs.
func TestConfigurationBytes(t *testing.T) {
	raw := first(4).Encode()
	c, err := Decode(raw)
	if err != nil || !bytes.Equal(c.Encode(), raw) {
		t.Fatal(err)
	}
	for i := range raw {
		if _, err := Decode(raw[:i]); err == nil {
			t.Fatalf("%d of %d bytes decode", i, len(raw))
		}
		bad := bytes.Clone(raw)
		bad[i] ^= 0x21
		if c, err := Decode(bad); err == nil && !bytes.Equal(c.Encode(), bad) {
			t.Fatalf("byte %d changed: encoded differently again", i)
		}
	}
	for name, change := range map[string]func(*Configuration){
		"a key twice":       func(c *Configuration) { c.Nodes[0].Key = c.Nodes[1].Key },
		"a key that proves": func(c *Configuration) { c.Nodes[0].Key = auth.PublicKey{1} },
		"a line break":      func(c *Configuration) { c.Nodes[0].Zone = "a\nb" },
		"a long address":    func(c *Configuration) { c.Nodes[0].Address = strings.Repeat("x", 256) },
		"nobody":            func(c *Configuration) { c.Nodes = nil },
	} {
		c := first(4)
		change(c)
		if _, err := Decode(c.Encode()); err == nil {
			t.Errorf("%s is accepted", name)
		}
	}
}

// Who may change what [I11].
func TestRules(t *testing.T) {
	cluster := wire.Digest{1}
	old := first(7)
	node := func(b byte) Node { return Node{Key: key(b).Public()} }
	operators := Rules{Operators: []auth.PublicKey{key(50).Public()}}
	renewal := Rules{Operators: operators.Operators, Renewal: true}
	three := old.Replace(0, node(10))
	three.Nodes[1], three.Nodes[2] = node(11), node(12)
	two := old.Replace(0, node(10))
	two.Nodes[1] = node(11)
	moved := old.Replace(0, node(10))
	moved.Nodes[3].Address = "10.0.0.9:1"
	for _, c := range []struct {
		name  string
		rules Rules
		next  *Configuration
		by    byte
		ok    bool
	}{
		{"an operator replaces one", operators, old.Replace(0, node(10)), 50, true},
		{"an operator replaces f", operators, two, 50, true},
		{"an operator replaces f+1", operators, three, 50, false},
		{"a member where only operators may", operators, old.Replace(0, node(10)), 1, false},
		{"a member renews itself", renewal, old.Replace(0, node(10)), 1, true},
		{"a member takes somebody's key", renewal, old.Replace(0, node(20)), 1, false},
		{"a member renews another", renewal, old.Replace(0, node(10)), 2, false},
		{"a member moves another too", renewal, moved, 1, false},
		{"a stranger", renewal, old.Replace(0, node(10)), 60, false},
		{"what follows another", operators, first(6).Replace(0, node(10)), 50, false},
		{"a smaller group", operators, &Configuration{Epoch: 1, Previous: old.Digest(), Nodes: old.Nodes[:6]}, 50, false},
	} {
		change, err := Open(cluster, Sign(cluster, c.next, key(c.by), key(10)), auth.Ed25519{})
		if err != nil {
			t.Fatal(err)
		}
		if err := c.rules.Judge(old, change); (err == nil) != c.ok {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}

// A change is valid for one cluster and one epoch, as it was signed.
func TestChangeIsBound(t *testing.T) {
	next := first(4).Replace(1, Node{Key: key(9).Public()})
	op := Sign(wire.Digest{1}, next, key(50), key(9))
	if _, err := Open(wire.Digest{2}, op, auth.Ed25519{}); err == nil {
		t.Error("valid in another cluster")
	}
	for i := range op {
		bad := bytes.Clone(op)
		bad[i] ^= 1
		if _, err := Open(wire.Digest{1}, bad, auth.Ed25519{}); err == nil {
			t.Fatalf("byte %d changed, and still valid", i)
		}
	}
	for _, refusal := range []error{nil, wire.ErrMalformed} {
		if got := ParseResult(Result(refusal)); (got == nil) != (refusal == nil) {
			t.Errorf("%v became %v", refusal, got)
		}
	}
}
