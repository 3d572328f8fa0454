package pbft

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

func TestPrimaryAdvancesTheTimeByAtMostASecond(t *testing.T) {
	const wall = 10_000
	for ahead, want := range map[int64]bool{1000: true, 1001: false} {
		w := newWorld(4)
		w.cfg.Params.TimeBound = message.Defaults().TimeBound
		r := w.replica(1, nil)
		var e Effects
		r.Step(Clock{1, wall}, &e)
		batch := w.plain(message.KindBatch, wire.NoAuthor, message.Encode(&message.Batch{Time: wall + ahead}))
		r.Step(Received{0, w.msg(t, batch)}, &e)
		r.Step(Received{0, w.msg(t, w.signed(message.KindPrePrepare, 0, message.Encode(message.Vote{Seq: 1, Digest: batch.Digest()})))}, &e)
		prepared := false
		for _, s := range e.Eager {
			prepared = prepared || message.Kind(s.Frame.Kind) == message.KindPrepare
		}
		if prepared != want {
			t.Errorf("a batch that is %d ms ahead: prepared %t, want %t", ahead, prepared, want)
		}
	}
}
