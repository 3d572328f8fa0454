package session

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

func TestTentativeReplies(t *testing.T) {
	const final, nextEpoch, falseDigest = -1, -2, -3
	type reply struct {
		from, view int
		seq        message.Seq
		result     string
	}
	for name, c := range map[string]struct {
		n        int
		replies  []reply
		accepted string // at the last reply
		accused  []int
	}{
		"a quorum":                {4, []reply{{0, 1, 1, "a"}, {1, 1, 1, "a"}, {2, 1, 1, "a"}}, "a", nil},
		"a quorum of five":        {5, []reply{{0, 1, 1, "a"}, {1, 1, 1, "a"}, {2, 1, 1, "a"}, {3, 1, 1, "a"}}, "a", nil},
		"a final reply first":     {4, []reply{{0, final, 1, "a"}, {1, 1, 1, "a"}, {2, 1, 1, "a"}}, "a", nil},
		"a final reply last":      {4, []reply{{0, 1, 1, "a"}, {1, 1, 1, "a"}, {2, final, 1, "a"}}, "a", nil},
		"another final result":    {4, []reply{{0, 1, 1, "a"}, {1, 1, 1, "a"}, {2, final, 1, "b"}}, "", nil},
		"one replica twice":       {4, []reply{{0, 1, 1, "a"}, {1, 1, 1, "a"}, {1, 1, 1, "a"}, {1, final, 1, "a"}}, "", nil},
		"two views":               {4, []reply{{0, 1, 1, "a"}, {1, 1, 1, "a"}, {2, 2, 1, "a"}, {3, 2, 1, "a"}}, "", nil},
		"two slots":               {4, []reply{{0, 1, 1, "a"}, {1, 1, 1, "a"}, {2, 1, 2, "a"}}, "", nil},
		"two epochs":              {4, []reply{{0, 1, 1, "a"}, {1, 1, 1, "a"}, {view: nextEpoch}, {2, 1, 1, "a"}}, "", nil},
		"a liar":                  {4, []reply{{0, 1, 1, "b"}, {1, 1, 1, "a"}, {2, 1, 1, "a"}, {3, 1, 1, "a"}}, "a", []int{0}},
		"a result without digest": {4, []reply{{0, falseDigest, 1, "a"}, {1, 0, 1, "a"}, {2, 0, 1, "a"}}, "", []int{0}},
		"dropped, then tentative": {4, []reply{{0, 0, 1, "b"}, {1, 1, 1, "a"}, {2, 1, 1, "a"}, {3, 1, 1, "a"}}, "a", nil},
		"dropped, then final":     {4, []reply{{0, 0, 1, "b"}, {1, final, 1, "a"}, {2, final, 1, "a"}}, "a", nil},
	} {
		w := newWorld(c.n)
		client, out := NewClient(w.cfg, ClientDefaults(), w.client, []byte("k"), message.SessionID{}), &ClientEffects{}
		client.AcceptTentative()
		client.Submit(1, nil, 100)
		client.Flush(out)
		for _, r := range c.replies {
			if len(out.Done) > 0 {
				t.Fatalf("%s: accepted before %+v", name, r)
			}
			var result wire.Writer
			message.EncodeResults(&result, []byte(r.result))
			p := &message.Reply{Number: message.TentativeBase + 1, Seq: r.seq, View: message.View(max(r.view, 0)), Status: message.Tentative,
				Digest: message.ResultDigest(result.B), Full: true, Result: result.B}
			switch r.view {
			case final:
				p.Status = message.Done
			case falseDigest:
				p.Result = nil
			case nextEpoch:
				client.Follow(w.cfg)
				continue
			}
			client.Receive(r.from, p, out)
		}
		accepted, accused := "", []int(nil)
		for _, d := range out.Done {
			accepted += string(d.Result)
		}
		for _, a := range out.Accused {
			accused = append(accused, a.Replica)
		}
		if accepted != c.accepted || !slices.Equal(accused, c.accused) {
			t.Errorf("%s: accepted %q and accused %v, want %q and %v", name, accepted, accused, c.accepted, c.accused)
		}
	}
}
