package sim

import (
	"encoding/binary"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/kv"
)

// A primary orders a request whose number has executed. The backups could answer it from their
// sessions, but the slot needs its body [I9].
func TestBackupsTakeTheBodyOfAnAnsweredRequest(t *testing.T) {
	s, backups := newStage(t), []int{1, 2, 3}
	s.put("first")
	m, err := message.Decode(s.cfg, s.asked[0])
	if err != nil {
		t.Fatal(err)
	}
	first, _ := m.Request()
	s.hand()
	sent := func(kind message.Kind) *wire.Frame {
		return s.mail[slices.IndexFunc(s.mail, func(x frameFor) bool { return message.Kind(x.f.Kind) == kind })].f
	}
	batch, proposal := sent(message.KindBatch), sent(message.KindPrePrepare)
	s.pass(everything)

	again := message.NewRequest(s.cfg, s.client, *first, [][]byte{kv.Put{Key: []byte("other")}.Encode()}).Frame()
	withDigest := func(body []byte, d wire.Digest) []byte { return slices.Concat(body[:len(body)-len(d)], d[:]) }
	batch = wire.Encode(batch.Header, withDigest(batch.Body, again.Digest()))
	next := withDigest(proposal.Body, batch.Digest())
	binary.BigEndian.PutUint64(next[8:], uint64(vote(proposal).Seq+1))
	proposal = wire.EncodeSigned(proposal.Header, next, s.actors[0].signer.Sign)
	for _, id := range backups {
		s.mail = append(s.mail, frameFor{0, id, proposal}, frameFor{0, id, batch}, frameFor{0, id, again})
	}
	committed := false
	s.pass(func(_, to int, kind message.Kind) bool {
		committed = committed || kind == message.KindCommit
		return to != 0
	})
	s.read()
	s.hand(backups...)
	if s.answers(backups...); !committed || len(s.done) != 1 {
		t.Fatalf("I9: the slot has not executed: it has commits: %t, and a later read has %d answers", committed, len(s.done))
	}
}
