package conn

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

type countingSigner struct {
	auth.Signer
	signatures int
}

func (s *countingSigner) Sign(statement []byte) []byte {
	s.signatures++
	return s.Signer.Sign(statement)
}

type countingDelegator struct{ *countingSigner }

func (countingDelegator) Delegate(wire.Digest) (auth.Signer, *auth.Delegation) { return nil, nil }

func TestRequestsOfARoundShareASignature(t *testing.T) {
	const sessions = 10
	for name, c := range map[string]struct {
		opBytes, signatures int
		agent               bool
	}{
		"short ones":   {opBytes: 100, signatures: 1},
		"long ones":    {opBytes: maxSharing, signatures: sessions},
		"an SSH agent": {opBytes: 100, signatures: sessions, agent: true},
	} {
		r := testLoop(t).r
		signer := &countingSigner{Signer: r.Signer}
		if r.Signer = signer; c.agent {
			r.Signer = countingDelegator{signer}
		}
		var sent [][]byte
		for i := range sessions {
			l := newLoop(r.Bind(Binding{Keyspace: fmt.Sprint("shard ", i)}))
			l.send(t, &Call{Op: make([]byte, c.opBytes), deadline: 1000, done: make(chan Outcome, 1)})
		}
		r.requests = append(r.requests, r.requests[0]) // a repeat within the round
		round := append(outgoingRequests(nil), r.requests...)
		r.sendRequests()
		for _, q := range round {
			sent = append(sent, bytes.Clone(q.Frame.Raw()))
			requireSigned(t, q.loop.m.Config, q.Frame.Raw())
		}
		r.requests = append(r.requests, round...)
		r.sendRequests()
		for i, q := range round {
			if !bytes.Equal(q.Frame.Raw(), sent[i]) {
				t.Errorf("%s: request %d has changed when it was repeated", name, i)
			}
		}
		if signer.signatures != c.signatures {
			t.Errorf("%s: %d signatures, want %d", name, signer.signatures, c.signatures)
		}
	}
}

func requireSigned(t *testing.T, cfg *message.Config, raw []byte) {
	t.Helper()
	f, err := wire.Decode(raw)
	if err != nil {
		t.Fatal(err)
	}
	m, err := message.Decode(cfg, f)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := message.NewOpener(cfg, auth.Ed25519{}).Open(m); err != nil {
		t.Error(err)
	}
}
