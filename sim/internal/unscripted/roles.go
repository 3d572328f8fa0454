package unscripted

import (
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/sim/internal/fields"
)

// adopt makes the liar the author of a message.
func (l *Liar) adopt(m *parsed) {
	if m.header.Author != wire.NoAuthor {
		m.header.Author = uint16(l.self)
	}
	switch b := m.Body.(type) {
	case *request:
		b.Client = l.signer.Public()
	case *newView:
		for i := range b.Proposals {
			l.adopt(&b.Proposals[i])
		}
	}
}

// leadsOthersView reports whether m is a NewView whose author is not the view's primary.
// Decode calls that malformed if the NewView has proposals.
func (l *Liar) leadsOthersView(m *parsed) bool {
	v, ok := m.Body.(*newView)
	return ok && l.cfg.Primary(v.View) != int(m.header.Author)
}

// nextView moves a message that depends on its author's role to the following view.
func (m *parsed) nextView() {
	switch b := m.Body.(type) {
	case *message.Vote:
		b.View++
	case *newView:
		b.View++
		for i := range b.Proposals {
			b.Proposals[i].nextView()
		}
	}
}

// latest returns the body of the last frame of a kind that the liar has heard, or a zero one.
func latest[B any](l *Liar, kind message.Kind) *B {
	if list := l.heard[kind]; len(list) > 0 {
		if m, ok := l.parse(list[len(list)-1]); ok {
			return m.Body.(*B)
		}
	}
	return new(B)
}

// compose makes a message that a replica would send in a situation that the run need not
// have reached. It reports false for the kinds of which overheard frames are the only model.
func (l *Liar) compose(c fields.Chooser, kind message.Kind) (parsed, bool) {
	m := parsed{header: wire.Header{Kind: uint8(kind), Cluster: l.cfg.Cluster, Group: l.cfg.Group, Epoch: l.cfg.Epoch}}
	now, asked := latest[message.Vote](l, message.KindCommit), latest[request](l, message.KindRequest)
	later := now.View + 1 + message.View(c.Choose(1<<c.Choose(24)))
	switch kind {
	case message.KindRequest:
		l.number++
		ops := [][]byte{control.EncodeOp(l.cfg.Group, &control.Witness{Epoch: l.cfg.Epoch}), make([]byte, c.Choose(maxPadding))}
		m.Body, m.signed = &request{Keyspace: pbft.ClusterKeyspace, Session: asked.Session, Number: l.number, Acked: l.number - 1, Ops: ops[:1+c.Choose(2)]}, true
		m.header.Group, m.header.Epoch, m.header.Author = 0, 0, wire.NoAuthor
	case message.KindBatch:
		m.Body, m.header.Author = &message.Batch{Time: latest[message.Batch](l, kind).Time, Requests: []wire.Digest{l.digest(c)}}, wire.NoAuthor
	case message.KindPrePrepare, message.KindPrepare, message.KindCommit:
		m.Body = &message.Vote{View: now.View, Seq: now.Seq + 1 + message.Seq(c.Choose(int(l.cfg.Params.Log))), Digest: l.digest(c)}
		m.signed = kind != message.KindCommit
	case message.KindViewChange:
		m.Body, m.signed = &viewChange{View: later}, true
	case message.KindNewView:
		v, quorum := &newView{View: later}, l.cfg.Size().Quorum()
		for i := range quorum {
			v.Changes = append(v.Changes, changeRef{uint16(max(l.self+1-quorum, 0) + i), l.digest(c)})
		}
		m.Body, m.signed = v, true
	case message.KindStatus:
		m.Body = &status{View: now.View, Active: true, Executed: now.Seq + 1, Base: now.Seq, Claims: []wire.Digest{l.digest(c)}}
	case message.KindFetch:
		m.Body = &message.Fetch{Digests: []wire.Digest{l.digest(c)}}
	case message.KindHave:
		m.Body = &have{Requests: []holding{{l.digest(c), uint32(1 + c.Choose(maxPadding)), asked.Client}}}
	case message.KindStateFetch:
		f := &message.StateFetch{Seq: latest[message.Checkpoint](l, message.KindCheckpoint).Seq}
		if f.Part = fields.Pick(c, []message.StatePart{message.StateHead, message.StateNodes, message.StateRows}); f.Part != message.StateHead {
			f.Items = make([]message.StateItem, 1)
		}
		m.Body = f
	case message.KindEpochs:
		m.Body, m.header.Epoch, m.header.Author = &epochs{First: l.cfg.Epoch}, 0, wire.NoAuthor
	case message.KindProbe:
		m.Body, m.header.Author = &message.Probe{Wanted: []wire.Digest{l.digest(c)}}, wire.NoAuthor
	case message.KindWatch:
		m.Body, m.header.Author = &message.Watch{Keyspace: asked.Keyspace}, wire.NoAuthor
	}
	return m, m.Body != nil
}
