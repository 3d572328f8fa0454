package session

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

func TestOneReplicaCannotInventNews(t *testing.T) {
	c := newDriven()
	c.Watch(1, 5)
	c.ReceiveNews(0, &message.News{Nonce: c.nonces(), Version: 1 << 60}, &c.out)
	c.ReceiveNews(1, &message.News{Nonce: c.nonces(), Version: 6}, &c.out)
	if len(c.out.Done) != 1 || c.out.Done[0].Version != 6 {
		t.Errorf("the watch ends as %+v, want version 6", c.out.Done)
	}
}

func TestOneReplicaCannotDeclareAResultLost(t *testing.T) {
	c := newDriven()
	c.Submit(1, []byte("op"), 10_000)
	c.wait(0)
	for id := range 2 {
		c.Receive(id, &message.Reply{Session: c.session, Number: 1, Seq: 1, Status: message.Done, Digest: wire.Digest{1}}, &c.out)
		c.Receive(id, &message.Reply{Session: c.session, Number: 1, Status: message.TooOld}, &c.out)
		if len(c.out.Done) != id {
			t.Fatalf("after %d replicas have forgotten the result, the request ends as %+v", id+1, c.out.Done)
		}
	}
}

func TestOneRefusalDoesNotOrderARead(t *testing.T) {
	c, e, q := newWorld(4).reader("op", false)
	c.ReceiveRead(0, &message.ReadAnswer{Nonce: q.Nonce, Items: []message.ReadItem{{Kind: message.ReadRefused}}}, e)
	for id := 1; id < 4; id++ {
		c.ReceiveRead(id, rows(q.Nonce, 40, 7, "r"), e)
	}
	if len(e.Done) != 1 || string(e.Done[0].Result) != "r" {
		t.Errorf("the read ends as %+v", e.Done)
	}
}

// The liar claims the slot of a replica that is ahead, and the result of those that are behind.
func TestOneReplicaCannotFrameAReader(t *testing.T) {
	c, e, q := newWorld(4).reader("op", false)
	for id, a := range []*message.ReadAnswer{rows(q.Nonce, 41, 8, "new"), rows(q.Nonce, 41, 7, "old"), rows(q.Nonce, 40, 7, "old"), rows(q.Nonce, 40, 7, "old")} {
		c.ReceiveRead(id, a, e)
	}
	if len(e.Done) != 1 || len(e.Accused) > 0 {
		t.Errorf("I6: the read ends as %+v, and accuses %+v", e.Done, e.Accused)
	}
}

// A view change has dropped replica 0's result. The liar claims that view for the final result.
func TestOneReplicaCannotFrameATentativeReply(t *testing.T) {
	c := newDriven()
	c.AcceptTentative()
	c.Submit(1, []byte("op"), 10_000)
	c.wait(0)
	reply := func(from int, status message.ReplyStatus, text string) {
		var result wire.Writer
		message.EncodeResults(&result, []byte(text))
		p := &message.Reply{Session: c.session, Number: message.TentativeBase + 1, Seq: 1, Status: status, Digest: message.ResultDigest(result.B)}
		if status == message.Tentative {
			p.Full, p.Result = true, result.B
		}
		c.Receive(from, p, &c.out)
	}
	reply(0, message.Tentative, "dropped")
	reply(2, message.Done, "final")
	reply(3, message.Done, "final")
	reply(1, message.Tentative, "final")
	if len(c.out.Done) != 1 || len(c.out.Accused) > 0 {
		t.Errorf("I6: the request ends as %+v, and accuses %+v", c.out.Done, c.out.Accused)
	}
}
