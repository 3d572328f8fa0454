package client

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

func TestAgreed(t *testing.T) {
	for _, c := range []struct {
		name    string
		answers []Answer
		agreed  bool
		liars   []int
	}{
		{"all the same", []Answer{{Reply: done(1, 1)}, {Reply: done(1, 1)}, {Reply: done(1, 1)}, {Reply: done(1, 1)}}, true, nil},
		{"one other digest", []Answer{{Reply: done(1, 2)}, {Reply: done(1, 1)}, {Reply: done(1, 1)}, {}}, true, []int{0}},
		{"one other slot", []Answer{{Reply: done(1, 1)}, {Reply: done(1, 1)}, {Reply: done(2, 1)}, {}}, true, []int{2}},
		{"no two agree", []Answer{{Reply: done(1, 1)}, {Reply: done(1, 2)}, {}, {}}, false, nil},
		{"nothing came", make([]Answer, 4), false, nil},
		{"an error is no lie", []Answer{{Reply: done(1, 1)}, {Reply: done(1, 1)}, {Reply: &message.Reply{Status: message.TooOld}}, {}}, true, nil},
		{"one against itself", []Answer{{Reply: done(1, 1)}, {Reply: done(1, 1)}, {Reply: done(1, 1), Disputed: true}, {}}, true, []int{2}},
	} {
		agreed, liars := Agreed(c.answers, 2)
		if (agreed != nil) != c.agreed || !slices.Equal(liars, c.liars) {
			t.Errorf("%s: agreed %v, liars %v", c.name, agreed, liars)
		}
	}
}
