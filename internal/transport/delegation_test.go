package transport

import (
	"crypto"
	"crypto/ed25519"
	"encoding/hex"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/test/allocs"
)

var delegationCluster = wire.Digest{7}

// countedKey counts the handshakes that it signs.
type countedKey struct {
	ed25519.PrivateKey
	signed atomic.Int32
}

func (k *countedKey) Sign(r io.Reader, message []byte, o crypto.SignerOpts) ([]byte, error) {
	k.signed.Add(1)
	return k.PrivateKey.Sign(r, message, o)
}

// delegationCase is a dialer with the key of seed 1 and the temporary key of seed 3, and its server.
type delegationCase struct {
	by, to      byte // the seeds of the keys in the delegation
	cluster     wire.Digest
	lifetime    time.Duration
	mayDelegate func(Key) bool
}

func validDelegation() delegationCase {
	return delegationCase{1, 3, delegationCluster, time.Hour, func(Key) bool { return true }}
}

func (c delegationCase) connect(t *testing.T) (dialer, server *party, key *countedKey) {
	dialer, server, key = newParty(t, 1), newParty(t, 2), &countedKey{PrivateKey: privateKey(1)}
	d := auth.Delegate(auth.NewSigner(privateKey(c.by)), c.cluster, auth.NewSigner(privateKey(c.to)).Public(), time.Now().Add(c.lifetime).UnixMilli())
	temporary := func(cluster wire.Digest, known bool) (ed25519.PrivateKey, *auth.Delegation, error) {
		if cluster != delegationCluster || !known {
			t.Errorf("the server has named cluster %s; known: %v", cluster, known)
		}
		return privateKey(3), d, nil
	}
	var err error
	if dialer.id, err = NewDelegatingIdentity(key, temporary); err != nil {
		t.Fatal(err)
	}
	network, options := newPipes(), server.serverOptions(dialer)
	options.Cluster, options.MayDelegate = delegationCluster, c.mayDelegate
	s := serve(options, network)
	link := dial(dialer.dialOptions("server", server.id.Key()), network.dial)
	t.Cleanup(func() { link.Close(); _ = s.Close() })
	return dialer, server, key
}

func TestDelegatedLinkHasTheOperatorsKeyUntilItExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := validDelegation()
		c.lifetime = patience / 2
		dialer, server, key := c.connect(t)
		began := time.Now()
		if link := next(t, server.up); link.Key() != dialer.id.Key() || key.signed.Load() != 0 {
			t.Errorf("the link has key %x, after %d signatures of the operator", link.Key(), key.signed.Load())
		}
		if next(t, server.down); time.Since(began) != c.lifetime {
			t.Errorf("the link has ended after %v", time.Since(began))
		}
		server.expectEvent(RefusedKey)
	})
}

func TestInvalidDelegationsAreRefused(t *testing.T) {
	for name, spoil := range map[string]func(*delegationCase){
		"signed by another key": func(c *delegationCase) { c.by = 4 },
		"for another key":       func(c *delegationCase) { c.to = 4 },
		"for another cluster":   func(c *delegationCase) { c.cluster = wire.Digest{8} },
		"expired":               func(c *delegationCase) { c.lifetime = -time.Second },
		"for more than a day":   func(c *delegationCase) { c.lifetime = 25 * time.Hour },
		"not by an operator":    func(c *delegationCase) { c.mayDelegate = func(Key) bool { return false } },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := validDelegation()
				spoil(&c)
				dialer, server, _ := c.connect(t)
				server.expectEvent(RefusedKey)
				dialer.expectEvent(Unwelcome)
			})
		})
	}
}

// Otherwise a faulty server could cause a prompt at each attempt.
func TestServerWithoutDelegationsGetsNoSignature(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := validDelegation()
		c.mayDelegate = nil
		dialer, _, key := c.connect(t)
		if e := dialer.expectEvent(BadHandshake); !strings.Contains(e.Reason, "no temporary key") || key.signed.Load() != 0 {
			t.Errorf("after %d signatures, the dialer reports %q", key.signed.Load(), e.Reason)
		}
	})
}

func TestPlainDialerReachesAServerThatAcceptsDelegations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dialer, server, network := newParty(t, 1), newParty(t, 2), newPipes()
		options := server.serverOptions(dialer)
		options.Cluster, options.MayDelegate = delegationCluster, func(Key) bool { return true }
		s := serve(options, network)
		defer func() { _ = s.Close() }()
		defer dial(dialer.dialOptions("server", server.id.Key()), network.dial).Close()
		next(t, dialer.up)
	})
}

// A dialer that accepts any server must not present that server as a known one, or it could name clusters at will.
func TestUnpinnedServerIsNotKnown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dialer, server, network, asked := newParty(t, 1), newParty(t, 2), newPipes(), make(chan bool, 1)
		var err error
		dialer.id, err = NewDelegatingIdentity(privateKey(1), func(cluster wire.Digest, known bool) (ed25519.PrivateKey, *auth.Delegation, error) {
			asked <- known
			return privateKey(3), auth.Delegate(auth.NewSigner(privateKey(1)), cluster, auth.NewSigner(privateKey(3)).Public(), time.Now().Add(time.Hour).UnixMilli()), nil
		})
		if err != nil {
			t.Fatal(err)
		}
		options, dialing := server.serverOptions(dialer), dialer.dialOptions("server", Key{})
		options.Cluster, options.MayDelegate, dialing.AnyKey = delegationCluster, func(Key) bool { return true }, true
		s := serve(options, network)
		defer func() { _ = s.Close() }()
		defer dial(dialing, network.dial).Close()
		if next(t, dialer.up); <-asked {
			t.Error("a server whose key was not checked counts as known")
		}
	})
}

func FuzzDelegationInCertificate(f *testing.F) {
	f.Add(strings.Repeat("ab", 32+auth.DelegationSize))
	f.Add(strings.Repeat("x", 64))
	f.Add("")
	f.Fuzz(func(t *testing.T, text string) {
		allocs.Decoder(t, allocs.Default, text, func(s string) { _, _, _ = decodeDelegation(s) })
		if by, d, err := decodeDelegation(text); err == nil && !strings.EqualFold(hex.EncodeToString(append(by[:], d.Encode()...)), text) {
			t.Errorf("%q decodes as %s and %+v", text, by, d)
		}
		if cluster, ok := namedCluster([][]byte{[]byte(text)}); ok && !strings.HasSuffix(strings.ToLower(text), hex.EncodeToString(cluster[:])) {
			t.Errorf("%q names cluster %x", text, cluster)
		}
	})
}
