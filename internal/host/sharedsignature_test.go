package host

import (
	"encoding/binary"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// A build of protocol 7 could read such a frame neither from its log, nor from a file or a report with evidence.
func TestPeersSharedSignaturesWaitForTheUpgrade(t *testing.T) {
	for version, upgraded := range map[int]bool{protocol.V7: false, protocol.V8: true} {
		m := newMemberAt(t, version, 4, auth.Ed25519{})
		client, q := m.signers[3], message.Request{Keyspace: []byte("space"), Number: 1}
		binary.BigEndian.PutUint64(q.Session[:], 1000)
		valid := message.NewRequest(m.cfg, client, q, [][]byte{{1}}).Frame()
		malformed := wire.Encode(valid.Header, []byte("no request"))
		wire.SignTogether([]*wire.Frame{valid, malformed}, client.Sign)

		if m.give(0, malformed); (len(m.recorded) > 0) != upgraded {
			t.Errorf("protocol %d: a malformed request has left %d items of evidence", version, len(m.recorded))
		}
		m.recorded = nil
		if m.give(2, forgedSignature(t, valid)); (len(m.recorded) > 0) != upgraded {
			t.Errorf("protocol %d: a forged request has left %d items of evidence", version, len(m.recorded))
		}
	}
}

// forgedSignature returns a frame with one bit of its signature changed.
func forgedSignature(t *testing.T, f *wire.Frame) *wire.Frame {
	raw := append([]byte(nil), f.Raw()...)
	raw[wire.Overhead+len(f.Body)] ^= 1
	changed, err := wire.Decode(raw)
	if err != nil {
		t.Fatal(err)
	}
	return changed
}
