package sim

import (
	"bytes"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/changes"
	"github.com/tagma-db/tagma/internal/state/subscription"
)

// lastFrame is an outbox that keeps the last frame for a client.
type lastFrame struct {
	mute
	f *wire.Frame
}

func (o *lastFrame) ToClient(_ auth.PublicKey, f *wire.Frame) { o.f = f }

func TestLieFalsifiesUpdates(t *testing.T) {
	cfg, sent := &message.Config{}, &lastFrame{}
	out, err := Behaviour("lie", cfg, 0, nil, sent, nil)
	if err != nil {
		t.Fatal(err)
	}
	lieOf := func(u subscription.Update) *subscription.Update {
		out.ToClient(auth.PublicKey{}, u.Frame(subscription.Header(cfg, 0)))
		lie, err := subscription.DecodeUpdate(sent.f)
		if err != nil {
			t.Fatal(err)
		}
		return lie
	}
	var truth, forged subscription.Link
	for number := int64(2); number < 5; number++ {
		event := subscription.Encode(changes.Event{Pair: changes.Pair{Key: []byte("key"), Value: []byte("value"), Mod: number}})
		r, after := subscription.Revision{Number: number, Events: []subscription.Event{event}}, truth.Revision
		truth = truth.Extend(r)
		mark := subscription.Mark{Link: truth, Through: number}
		sender := lieOf(subscription.Update{Nonce: 1, After: after, Mark: mark, Revisions: []subscription.Revision{r}})
		forged = forged.Extend(sender.Revisions[0])
		if bytes.Equal(sender.Revisions[0].Events[0].Change, event.Change) || sender.Mark.Link != forged {
			t.Errorf("revision %d: the sender's event is true, or its mark does not fit its events", number)
		}
		if witness := lieOf(subscription.Update{Nonce: 2, After: after, Mark: mark}); witness.Mark == mark {
			t.Errorf("revision %d: the witness's mark is true", number)
		}
	}
}
