package cluster

import (
	"bytes"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// rehearsal compares a replica's tentative execution of a batch with its final one. The machine must
// get the same calls and give the same results in both [I5]. Checking only the results that clients
// accept would miss a difference until some operation happened to read it.
type rehearsal struct {
	running   []execution // the tentative calls since the replica's last event, in order
	executing []execution // the calls of the slot that is being executed, in order

	// Of the last batch that the replica has answered tentatively.
	view      message.View
	seq       message.Seq
	tentative []execution
	final     []execution // of the batch that was executed in that slot, which may be another
	executed  bool
}

// called notes a call of the machine.
func (h *rehearsal) called(x execution, scratch bool) {
	x.Op, x.result = bytes.Clone(x.Op), bytes.Clone(x.result)
	if scratch {
		h.running = append(h.running, x)
	} else {
		h.executing = append(h.executing, x)
	}
}

// answered notes a tentative reply, which directly follows its execution.
func (h *rehearsal) answered(cfg *message.Config, f *wire.Frame) error {
	m, err := message.Decode(cfg, f)
	if err != nil {
		return err
	}
	reply, _ := m.Reply()
	h.view, h.seq, h.tentative, h.executed = reply.View, reply.Seq, h.running, false
	return nil
}

// endSlot notes that the replica has executed a slot.
func (h *rehearsal) endSlot(seq message.Seq) {
	if seq == h.seq {
		h.final, h.executed = h.executing, true
	}
	h.executing = nil
}

// event reports whether an event of the replica shows that the two executions were of one batch, and
// if so, whether they agree. The final one may go on after the requests.
func (h *rehearsal) event(e pbft.Event) (compared, agree bool) {
	h.running = nil
	if e.Kind != pbft.EventCommitted || !h.executed || e.View != h.view || e.Seq != h.seq {
		return false, false
	}
	h.executed = false
	return true, slices.EqualFunc(h.tentative, h.final[:min(len(h.final), len(h.tentative))], func(a, b execution) bool {
		return a.Time == b.Time && bytes.Equal(a.Op, b.Op) && bytes.Equal(a.result, b.result)
	})
}
