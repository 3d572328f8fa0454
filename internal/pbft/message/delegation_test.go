package message

import (
	"bytes"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/test/allocs"
)

// delegator has another key sign its requests.
type delegator struct {
	auth.Signer
	temporary  auth.Signer
	delegation *auth.Delegation
}

func (d delegator) Delegate(wire.Digest) (auth.Signer, *auth.Delegation) {
	return d.temporary, d.delegation
}

// delegatedRequest returns a request of the client, which temporary has signed.
func (w *world) delegatedRequest(temporary auth.Signer, d *auth.Delegation) *Request {
	return NewRequest(w.cfg, delegator{w.client, temporary, d}, Request{Keyspace: []byte{0}, Number: 1}, [][]byte{[]byte("one")})
}

func TestDelegatedRequestNeedsBothSignatures(t *testing.T) {
	w := newWorld(4)
	temporary, other := w.signers[0], w.signers[1]
	valid := auth.Delegate(w.client, w.cfg.Cluster, temporary.Public(), 5)
	for name, c := range map[string]struct {
		request *Request
		want    error
	}{
		"valid":                     {w.delegatedRequest(temporary, valid), nil},
		"signed by another key":     {w.delegatedRequest(other, valid), ErrSignature},
		"signed by the client":      {w.delegatedRequest(w.client, valid), ErrSignature},
		"delegated by another key":  {w.delegatedRequest(temporary, auth.Delegate(temporary, w.cfg.Cluster, temporary.Public(), 5)), ErrSignature},
		"delegated for another one": {w.delegatedRequest(temporary, auth.Delegate(w.client, wire.Digest{8}, temporary.Public(), 5)), ErrSignature},
	} {
		m, err := Decode(w.cfg, c.request.Frame())
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		q, _ := m.Request()
		if q.Client != w.client.Public() || *q.Delegation() != *c.request.Delegation() || !bytes.Equal(q.ops, c.request.ops) {
			t.Errorf("%s: decoded as %+v", name, q)
		}
		if _, err := NewOpener(w.cfg, auth.Ed25519{}).Open(m); err != c.want {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}

func FuzzDelegatedRequest(f *testing.F) {
	w := newWorld(4)
	body := w.delegatedRequest(w.signers[0], auth.Delegate(w.client, w.cfg.Cluster, w.signers[0].Public(), 5)).Frame().Body
	f.Add(body)
	damaged(body, func(b []byte) { f.Add(b) })
	f.Fuzz(func(t *testing.T, body []byte) {
		decode := func(body []byte) (*Message, error) {
			return Decode(w.cfg, wire.EncodeSigned(Header(w.cfg, KindRequest, wire.NoAuthor), body, func([]byte) []byte { return make([]byte, 64) }))
		}
		body = body[:min(len(body), 1<<20)]
		allocs.Decoder(t, allocs.Default, body, func(b []byte) { _, _ = decode(b) })
		m, err := decode(body)
		if err == nil && !bytes.Equal(encodeBody(w, m), body) {
			t.Fatalf("%x is not canonical", body)
		}
	})
}
