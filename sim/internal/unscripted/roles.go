package unscripted

import (
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/sim/internal/fields"
	"github.com/tagma-db/tagma/wire"
)

// adopt makes the liar the author of a message.
func (l *Liar) adopt(m *message) {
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
func (l *Liar) leadsOthersView(m *message) bool {
	v, ok := m.Body.(*newView)
	return ok && l.cfg.Primary(v.View) != int(m.header.Author)
}

// nextView moves a message that depends on its author's role to the following view.
func (m *message) nextView() {
	switch b := m.Body.(type) {
	case *pbft.Vote:
		b.View++
	case *newView:
		b.View++
		for i := range b.Proposals {
			b.Proposals[i].nextView()
		}
	}
}

// latest returns the body of the last frame of a kind that the liar has heard, or a zero one.
func latest[B any](l *Liar, kind pbft.Kind) *B {
	if list := l.heard[kind]; len(list) > 0 {
		if m, ok := l.parse(list[len(list)-1]); ok {
			return m.Body.(*B)
		}
	}
	return new(B)
}

// compose makes a message that a replica would send in a situation that the run need not
// have reached. It reports false for the kinds of which overheard frames are the only model.
func (l *Liar) compose(c fields.Chooser, kind pbft.Kind) (message, bool) {
	m := message{header: wire.Header{Kind: uint8(kind), Cluster: l.cfg.Cluster, Group: l.cfg.Group, Epoch: l.cfg.Epoch}}
	now, asked := latest[pbft.Vote](l, pbft.KindCommit), latest[request](l, pbft.KindRequest)
	later := now.View + 1 + pbft.View(c.Choose(1<<c.Choose(24)))
	switch kind {
	case pbft.KindRequest:
		l.number++
		ops := [][]byte{control.EncodeOp(l.cfg.Group, &control.Witness{Epoch: l.cfg.Epoch}), make([]byte, c.Choose(maxPadding))}
		m.Body, m.signed = &request{Keyspace: pbft.ClusterKeyspace, Session: asked.Session, Number: l.number, Acked: l.number - 1, Ops: ops[:1+c.Choose(2)]}, true
		m.header.Group, m.header.Epoch, m.header.Author = 0, 0, wire.NoAuthor
	case pbft.KindBatch:
		m.Body, m.header.Author = &pbft.Batch{Time: latest[pbft.Batch](l, kind).Time, Requests: []wire.Digest{l.digest(c)}}, wire.NoAuthor
	case pbft.KindPrePrepare, pbft.KindPrepare, pbft.KindCommit:
		m.Body = &pbft.Vote{View: now.View, Seq: now.Seq + 1 + pbft.Seq(c.Choose(int(l.cfg.Params.Log))), Digest: l.digest(c)}
		m.signed = kind != pbft.KindCommit
	case pbft.KindViewChange:
		m.Body, m.signed = &viewChange{View: later}, true
	case pbft.KindNewView:
		v, quorum := &newView{View: later}, l.cfg.Size().Quorum()
		for i := range quorum {
			v.Changes = append(v.Changes, changeRef{uint16(max(l.self+1-quorum, 0) + i), l.digest(c)})
		}
		m.Body, m.signed = v, true
	case pbft.KindStatus:
		m.Body = &status{View: now.View, Active: true, Executed: now.Seq + 1, Base: now.Seq, Claims: []wire.Digest{l.digest(c)}}
	case pbft.KindFetch:
		m.Body = &pbft.Fetch{Digests: []wire.Digest{l.digest(c)}}
	case pbft.KindHave:
		m.Body = &have{Requests: []holding{{l.digest(c), uint32(1 + c.Choose(maxPadding)), asked.Client}}}
	case pbft.KindStateFetch:
		f := &pbft.StateFetch{Seq: latest[pbft.Checkpoint](l, pbft.KindCheckpoint).Seq}
		if f.Part = fields.Pick(c, []pbft.StatePart{pbft.StateHead, pbft.StateNodes, pbft.StateRows}); f.Part != pbft.StateHead {
			f.Items = make([]pbft.StateItem, 1)
		}
		m.Body = f
	case pbft.KindEpochs:
		m.Body, m.header.Epoch, m.header.Author = &epochs{First: l.cfg.Epoch}, 0, wire.NoAuthor
	case pbft.KindProbe:
		m.Body, m.header.Author = &pbft.Probe{Wanted: []wire.Digest{l.digest(c)}}, wire.NoAuthor
	case pbft.KindWatch:
		m.Body, m.header.Author = &pbft.Watch{Keyspace: asked.Keyspace}, wire.NoAuthor
	}
	return m, m.Body != nil
}
