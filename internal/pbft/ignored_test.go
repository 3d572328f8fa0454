package pbft

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Each message has a valid signature, and is for a view or a slot that the backup has left or cannot reach.
func TestMessagesOfOtherTimesAreIgnored(t *testing.T) {
	const view, far = 4, 8 + maxViewJump // the primary of both is replica 0
	w := newWorld(4)
	low := w.cfg.Params.Interval * 2
	vote := func(kind message.Kind, author int, view message.View) *wire.Frame {
		return w.signed(kind, author, message.Encode(message.Vote{View: view, Seq: low + 1, Digest: wire.Digest{1}}))
	}
	for name, c := range map[string]struct {
		frame *wire.Frame
		want  message.Reason
	}{
		"an old proposal":     {vote(message.KindPrePrepare, 0, 0), message.ReasonOldView},
		"an old prepare":      {vote(message.KindPrepare, 2, 0), message.ReasonOldView},
		"an old new view":     {w.fable(2, 2, wire.Digest{3}), message.ReasonOldView},
		"a repeated new view": {w.fable(view, 0, wire.Digest{3}), message.ReasonOldView},
		"an old checkpoint":   {w.checkpointOf(t, 2, low/2, 1).Message.Frame, message.ReasonWindow},
		"a far prepare":       {vote(message.KindPrepare, 2, far), message.ReasonFarView},
		"a far view change":   {w.changeOf(2, far, 1), message.ReasonFarView},
		"a far new view":      {w.fable(far, 0, wire.Digest{3}), message.ReasonFarView},
	} {
		r := w.replica(1, nil)
		r.view, r.log.low, r.exec.ordered = view, low, low
		var e Effects
		r.Step(Received{int(c.frame.Author), w.msg(t, c.frame)}, &e)
		if len(e.Events) != 1 || e.Events[0].Kind != EventIgnored || e.Events[0].Reason != c.want || len(e.Eager) > 0 || r.view != view {
			t.Errorf("%s: the backup is in view %d, with the effects %+v", name, r.view, e)
		}
	}
}
