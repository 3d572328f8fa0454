package holdings

import (
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/sim/internal/idealsig"
)

// newInventory has nothing pending. Its window is one slot, and its client quota one request of addRequest.
func newInventory() *inventory {
	p := message.Defaults()
	p.Window, p.ClientSize = 1, 1500
	return &inventory{cfg: &message.Config{Members: []auth.PublicKey{{1}, {2}, {3}, {4}}, Params: p}, core: &pbft.Replica{}}
}

func (in *inventory) addRequest() *message.Request {
	header := message.Request{Keyspace: []byte("k"), Number: uint64(len(in.requests) + 1)}
	q := message.NewRequest(in.cfg, idealsig.Signer{Key: auth.PublicKey{9}}, header, [][]byte{make([]byte, 1000)})
	in.requests = append(in.requests, q)
	return q
}

func (in *inventory) addFrame(kind message.Kind, author uint16, body []byte) wire.Digest {
	f := wire.Encode(wire.Header{Kind: uint8(kind), Author: author}, body)
	in.frames = append(in.frames, f)
	return f.Digest()
}

// addBatch adds a batch with a request of its own.
func (in *inventory) addBatch() wire.Digest {
	var body wire.Writer
	body.U64(1) // time
	body.U16(1) // requests
	d := in.addRequest().Frame().Digest()
	return in.addFrame(message.KindBatch, wire.NoAuthor, append(body.B, d[:]...))
}

// expect requires exactly these findings since the last call.
func (in *inventory) expect(t *testing.T, want ...string) {
	t.Helper()
	if len(in.excess) != len(want) {
		t.Fatalf("found %q, want %q", in.excess, want)
	}
	for i := range want {
		if !strings.Contains(in.excess[i], want[i]) {
			t.Errorf("found %q, want %q", in.excess[i], want[i])
		}
	}
	in.excess = nil
}

func TestEveryRequestNeedsAReason(t *testing.T) {
	in := newInventory()
	in.addRequest() // awaits the sweep
	in.addBatch()
	in.addBatch()
	in.checkContent(nil)
	in.expect(t)
	third := in.addBatch()
	in.checkContent(nil)
	in.expect(t, "neither pending nor proposed")
	in.checkContent(map[wire.Digest]bool{third: true})
	in.expect(t)
}

func TestPendingRequestsAreChargedToTheirClient(t *testing.T) {
	in, pending := newInventory(), map[wire.Digest]*message.Request{}
	for _, want := range [][]string{nil, {"requests for client 09"}} {
		for range 9 { // four reserved places and five quotas
			q := in.addRequest()
			pending[q.Frame().Digest()] = q
		}
		in.checkQuotas(pending)
		in.expect(t, want...)
	}
}

func TestFramesAreChargedToTheirAuthor(t *testing.T) {
	in := newInventory()
	overHalf := make([]byte, int(in.cfg.Params.Log)*voteBytes)
	in.addFrame(message.KindCommit, 1, overHalf)
	in.addFrame(message.KindCommit, 2, overHalf)
	in.checkPeers()
	in.expect(t)
	in.addFrame(message.KindCommit, 2, overHalf)
	in.addFrame(message.KindStatus, 3, nil)
	in.evidence[0] = message.MaxBook
	in.checkPeers()
	in.expect(t, "commit frames for replica 2", "status frames for replica 3", "evidence against replica 0")
}
