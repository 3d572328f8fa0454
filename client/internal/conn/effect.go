package conn

import (
	"bytes"
	"context"

	"github.com/tagma-db/tagma/internal/base/failpoint"
	"github.com/tagma-db/tagma/internal/base/outcome"
	"github.com/tagma-db/tagma/internal/pbft"
)

// send hands calls to the loop, and enters those that may write in the record of the command
// that ctx belongs to. Every ordered request passes it. Unless it fails, Call.record must follow.
func (s *Keyspace) send(ctx context.Context, calls ...*Call) error {
	if err := failpoint.Request(ctx, false); err != nil {
		return notDone("try again", err.Error())
	}
	if k := calls[0]; k.Read || bytes.Equal(s.Name, pbft.ClusterKeyspace) {
		if err := failpoint.Read(ctx, s.Name, k.Op); err != nil {
			return err
		}
	}
	stalled := s.Router.stalls.total()
	deadline, limit := s.Router.deadlines(ctx)
	for _, k := range calls {
		if k.MaxAge > 0 {
			k.began = s.Router.instant()
		}
		k.stalled, k.deadline, k.limit, k.done = stalled, deadline, limit, make(chan Outcome, 1)
		if k.mayWrite() && !k.Transient {
			k.request = outcome.Begin(ctx)
		}
	}
	if s.hand(calls...) {
		return nil
	}
	for _, k := range calls {
		k.request.End(outcome.None)
	}
	return ErrClosed
}

func (k *Call) mayWrite() bool { return !k.Read || k.MayWrite }

// record notes the effect of a call that the loop has ended with out.
func (k *Call) record(ctx context.Context, out Outcome) Outcome {
	if k.mayWrite() && out.Err == nil {
		if err := failpoint.Request(ctx, true); err != nil {
			out = Outcome{Err: unknown(err.Error())}
		}
	}
	effect := outcome.EffectOf(out.Err)
	if out.Err == nil && k.Effect != nil && k.request.Matters() {
		effect = k.Effect(out.Result)
	}
	k.request.End(effect)
	return out.own(ctx)
}
