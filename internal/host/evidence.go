package host

import (
	"errors"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/host/exec"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// accuse files evidence that is new and that its frames prove, or that this
// replica has seen on a link. It starts no sync: what is lost in a crash is made
// again, or somebody else has it.
func (h *Host) accuse(e *message.Evidence) {
	if e == nil || h.book == nil || e.Culprit == h.self || !h.book.Wants(e) && !h.proven.lacks(e) {
		return
	}
	if err := h.opener.Verify(e); err != nil && !errors.Is(err, message.ErrWitnessed) {
		h.event(pbft.Event{Kind: pbft.EventIgnored, Reason: message.ReasonUnproven, Peer: e.Culprit, Of: message.Kind(e.Frames[0].Kind)})
		return
	}
	h.proven.add(e)
	dropped := h.book.Add(e)
	view, seq := e.Place()
	h.event(pbft.Event{Kind: pbft.EventEvidence, Reason: e.Charge.Reason(), Peer: e.Culprit, View: view, Seq: seq, Digest: e.ID()})
	if h.o.Record != nil {
		h.o.Record(e, dropped)
	}
}

// proven is the seats against which the replica has found signed evidence in this epoch. The first of either
// sort is recorded even if the pool is full, or a liar could fill that with proofs that no longer convict.
type proven struct{ equivocation, other quorum.Set }

func (p *proven) of(e *message.Evidence) *quorum.Set {
	if e.Charge == message.ChargeEquivocation {
		return &p.equivocation
	}
	return &p.other
}

// lacks is false for an item that is too long to decode. Group 0 would take that for a false proof, and ignore its sender.
func (p *proven) lacks(e *message.Evidence) bool {
	return e.Charge.Signed() && !p.of(e).Has(e.Culprit) && len(e.Encode()) <= message.MaxEvidence
}

func (p *proven) add(e *message.Evidence) {
	if e.Charge.Signed() {
		p.of(e).Add(e.Culprit)
	}
}

// blame finds out whom a frame accuses that did not decode or open: whoever
// signed it, and who sent it over its own link. A frame of a kind that is not
// known here may be of another version, and accuses nobody.
func (h *Host) blame(from int, f *wire.Frame, err error) {
	if errors.Is(err, message.ErrKind) {
		return
	}
	if kind := message.Kind(f.Kind); !errors.Is(err, message.ErrSignature) || kind == message.KindViewChange || kind == message.KindNewView {
		if e := h.opener.Accuse(f); e != nil {
			h.accuse(e)
			if e.Culprit == from {
				return
			}
		}
	}
	h.accuse(message.Junk(from, f))
}

// A client is shown reports of mostShown bytes and one more in any showAgain ticks:
// all evidence that there can be. After that it gets the rest of them without
// evidence.
const (
	mostShown = message.MaxBook
	showAgain = 500
)

// onProbe answers a client's question where this replica stands, and reports
// whether it was worth its cost.
func (h *Host) onProbe(key auth.PublicKey, p *message.Probe) bool {
	if h.shown == nil || h.now >= h.shownAt+showAgain {
		h.shown, h.shownAt = map[auth.PublicKey]int{}, h.now
	}
	worth := h.shown[key] < mostShown
	if !worth {
		p = &message.Probe{Nonce: p.Nonce}
	}
	r := h.report(p)
	r.Shown = visibleEvidence(h.exec, key, r.Shown)
	if h.state.damaged && h.replica != nil && h.seesLosses != nil && h.seesLosses(key) {
		r.State = h.describeDamage(true)
	}
	if h.full && r.State == "" {
		r.State = control.DiskFull
	}
	f := r.Frame(h.cfg, h.self)
	h.shown[key] += len(f.Raw())
	h.outbox.ToClient(key, f)
	return worth
}

// visibleEvidence removes the items that could show a key the data of keyspaces that it
// may not read: unsigned ones are whatever a replica has sent, and an invalid batch has clients' requests.
func visibleEvidence(x *exec.Executor, key auth.PublicKey, items []*message.Evidence) []*message.Evidence {
	if x.SeesAllData(key) {
		return items
	}
	return slices.DeleteFunc(items, func(e *message.Evidence) bool { return !e.Charge.Signed() || e.Charge == message.ChargeBatch })
}

// report is where the replica stands and what evidence it holds. p is what was
// asked.
func (h *Host) report(p *message.Probe) *message.Report {
	if h.replica == nil {
		return &message.Report{Nonce: p.Nonce, Executed: message.Seq(h.state.Seq), Stable: h.state.checkpoints.stable, State: "replaced: another node has its place"}
	}
	r := h.replica.Report(p.Nonce)
	if h.state.damaged {
		r.State = h.describeDamage(false)
	} else if h.diverged() {
		r.State = h.describeDivergence()
	}
	h.book.Answer(p, r)
	return r
}
