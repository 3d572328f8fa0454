package conn

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/pbft/message"
)

func done(seq message.Seq, digest byte) *message.Reply {
	p := &message.Reply{Seq: seq, Status: message.Done}
	p.Digest[0] = digest
	return p
}

func TestNoteDisputes(t *testing.T) {
	var a Answer
	note(&a, done(1, 1), 0)
	if note(&a, done(1, 1), 0); a.Disputed {
		t.Error("the same twice is disputed")
	}
	if note(&a, done(1, 2), 0); !a.Disputed {
		t.Error("two replies are not disputed")
	}
	full := &message.Reply{Status: message.NoSpace}
	var c Answer
	for _, p := range []*message.Reply{full, done(1, 1), full} {
		if note(&c, p, 0); c.Disputed {
			t.Fatal("to have no space at first is no lie")
		}
	}
	if c.Reply.Status != message.Done {
		t.Fatalf("answered %v", c.Reply.Status)
	}
	var b Answer
	false1 := done(1, 1)
	false1.Full, false1.Result = true, []byte("x")
	if note(&b, false1, 0); !b.Disputed {
		t.Error("a result that its digest denies is not disputed")
	}
}

// TestFloodPushesNobodyOut: however much one replica sends, the others' first
// answers are kept, and its own second story is seen.
func TestFloodPushesNobodyOut(t *testing.T) {
	session := newSession()
	var qs questions
	q, p := qs.open(replyID(nil, session, 2), 4), qs.open(reportID(nil, 7), 4)
	answer := func(from int, number uint64, digest byte) {
		r := done(5, digest)
		r.Session, r.Number = session, number
		if taken := qs.deliver(replyID(nil, session, number), from, Answer{Reply: r}); taken != (number == 2) {
			t.Fatalf("the survey takes a reply to request %d: %v", number, taken)
		}
	}
	for i := range 1000 {
		answer(3, 2, byte(i))
		answer(3, 1, 0)
		qs.deliver(reportID(nil, 7), 3, Answer{Report: &message.Report{Nonce: 7, View: message.View(i)}})
	}
	for from := range 3 {
		answer(from, 1, 9) // late, to the question before
		answer(from, 2, 1)
		qs.deliver(reportID(nil, 7), from, Answer{Report: &message.Report{Nonce: 7}})
	}
	for id, a := range q.answers {
		if a.Reply == nil || a.Reply.Number != 2 || a.Disputed != (id == 3) || p.answers[id].Report == nil || p.answers[id].Report.View != 0 {
			t.Errorf("replica %d: %+v, %+v", id, a, p.answers[id])
		}
	}
	if agreed, liars := Agreed(q.answers, 2); agreed == nil || !slices.Equal(liars, []int{3}) {
		t.Errorf("agreed %v, liars %v", agreed, liars)
	}
}
