package cluster

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/twophase"
)

// liar makes a node Byzantine in the control plane and, with a behaviour of package sim,
// in all its groups. Liars forge the same values, so their lies add up if they can.
type liar struct {
	n         *node
	behaviour string
}

// neverReady is the behaviour of a learner that stalls for good. It never takes a seat.
const neverReady = "never ready"

// alwaysFull is the behaviour of a node that tells group 0 that its disk is full.
const alwaysFull = "always full"

// ownClock is the behaviour of a node that reports, proposes and votes by its host's clock, whatever the others say.
const ownClock = "own clock"

// ignores reports whether a node drops a frame. a is nil if the node is correct.
func (a *liar) ignores(f *wire.Frame) bool {
	return a != nil && a.behaviour == ownClock && carries(f, &control.Clock{})
}

// liarSteps show that a liar sat in a move's source, its target and group 0.
var liarSteps = []string{"source sealed", "target open", "directory moved"}

func (w *world) corrupt(id int) {
	if w.unscripted {
		w.improvise(w.nodes[id])
		return
	}
	w.nodes[id].liar = &liar{n: w.nodes[id], behaviour: pick(w, "", "", "", "mute", "lie", "equivocate")}
}

func (w *world) hasLiar(ids []int) bool {
	return slices.ContainsFunc(ids, func(id int) bool { return w.nodes[id].liar != nil && !w.nodes[id].gone })
}

// distort returns what the liar sends in place of a frame, or nil.
func (a *liar) distort(f *wire.Frame) *wire.Frame {
	w := a.n.w
	if a.behaviour == "mute" {
		return nil
	}
	if f = a.falsify(f); a.behaviour == lapse {
		return f
	}
	p, err := control.Decode(f.Cluster, f)
	if err != nil {
		return f
	}
	switch m := p.Body.(type) {
	case *control.Hello:
		m.Version += pick[uint64](w, 0, 1, 1<<40)
	case *control.Progress:
		if w.seed%3 == 0 { // only a member that has announced the true digest is asked for a page
			return f
		}
		m.Status, m.Pages = pick(w, m.Status, forgedStatus(m.Status)), m.Pages+pick[uint64](w, 0, 1, 1<<33)
		for i := range m.Digests {
			m.Digests[i] = sha256.Sum256(forgedPage)
		}
	case *control.Report:
		m.Number, m.Total.Bytes, m.Total.Load = m.Number+pick[uint64](w, 0, 1), 1<<40, 1<<40
		for i := range m.Shards {
			m.Shards[i].Usage = m.Total
		}
	case *control.Notices:
		for i, notice := range m.List {
			m.List[i].Kind = falseKind(notice.Link, notice.Kind.ToCoordinator())
		}
	case *control.Recorded:
		m.Number = 1 << 40
	case *control.Page:
		m.Bytes = pick(w, forgedPage, flip(m.Bytes))
	case *control.DirectoryPage:
		if m.More = w.oneIn(4); len(m.Rows) > 0 && w.oneIn(2) {
			m.Rows = m.Rows[1:]
		} else if len(m.Rows) > 0 {
			m.Rows[0].Value = flip(m.Rows[0].Value)
		}
	case *control.Route:
		if last := len(m.Rows) - 1; last > 0 {
			m.Rows[last].Row.Value = flip(m.Rows[last].Row.Value)
			m.Rows = m.Rows[:last+w.random.IntN(2)]
		}
	case *control.Checkpoint:
		m.Closings.First, m.Certificate.Record = m.Closings.First+1, flip(m.Certificate.Record)
	case *control.Relay:
		if r := a.n.replica(p.Group); r != nil && r.cfg == nil && !a.stalls() {
			return f
		}
		if w.faults.active && w.oneIn(8) {
			a.n.later(1, func() { a.witness(p.Group) })
		}
		return nil
	default:
		return f
	}
	w.Coverage[fmt.Sprintf("false %T", p.Body)]++
	return p.Frame(f.Cluster)
}

// stalls reports whether the liar, as a learner, keeps quiet about being ready. A random
// run must end even if no other node can take the seat, so there it does that only until
// it has missed one deadline, and only if that is short.
func (a *liar) stalls() bool {
	w, dir := a.n.w, a.n.w.truth.dir
	if dir.Retry(directory.NodeLearns, uint64(a.n.id)).Failures > 0 {
		w.Coverage["late learners"]++
	}
	return a.behaviour == neverReady || w.Coverage["late learners"] == 0 && dir.Policy.Settings.EvictAfter <= 30*second
}

// forgedPage is a valid page without rows.
var forgedPage = make([]byte, 1+4+1)

func flip(b []byte) []byte {
	if b = bytes.Clone(b); len(b) > 0 {
		b[len(b)-1] ^= 1
	}
	return b
}

func forgedStatus(s directory.Status) directory.Status {
	s.Number, s.Epoch, s.Step, s.Phase = s.Number+1, s.Epoch+1, s.Step+1, directory.Open
	return s
}

// witness submits a false statement on every topic to one of the liar's groups.
func (a *liar) witness(id uint64) {
	if r := a.n.replica(id); r != nil && r.cfg != nil {
		a.state(r, a.n.w.falseWitness(id, r.cfg.Epoch))
	}
}

// state submits an operation to a group in which the liar has a seat.
func (a *liar) state(r *replica, x control.Op) {
	n, w, id := a.n, a.n.w, r.id
	q := message.NewRequest(r.cfg, n.signer(), message.Request{Keyspace: pbft.ClusterKeyspace, Session: w.newSession(), Number: 1}, [][]byte{control.EncodeOp(id, x)})
	f := control.Packet{Group: id, Body: &control.Relay{Request: q.Frame().Raw()}}.Frame(w.cluster())
	for _, member := range r.cfg.Members {
		w.net.send(n.key, member, f)
	}
	w.Coverage[fmt.Sprintf("false %T", x)]++
}

// falseKind is what all who lie say on a link, to the coordinator or from it.
func falseKind(l twophase.Link, toCoordinator bool) twophase.Kind {
	kinds := []twophase.Kind{twophase.CommitThen, twophase.CommitElse, twophase.Abort, twophase.Fence, twophase.Stalled}
	if toCoordinator {
		kinds = []twophase.Kind{twophase.VoteThen, twophase.VoteElse, twophase.Finished, twophase.UrgeThen, twophase.UrgeElse, twophase.Fenced}
	}
	return kinds[int(l.Hash[0])%len(kinds)]
}

// forge sends a notice as a member of its sender's group, and states it as one of its recipient's.
func (a *liar) forge(notice twophase.Notice) {
	if hasTime := notice.Kind == twophase.VoteThen || notice.Kind == twophase.CommitThen; hasTime && notice.Hash[1]%2 == 0 {
		notice.Second = notice.Deadline/second + 60
	}
	n, w, list := a.n, a.n.w, []twophase.Notice{notice}
	from, to := w.truth.dir.Owner([]byte(notice.From)), w.truth.dir.Owner([]byte(notice.To))
	if r := n.replica(to.ID); r != nil && r.cfg != nil {
		a.state(r, &control.Notify{List: list})
	}
	m := &control.Notices{Sender: from.ID, Repeat: w.oneIn(2), List: list}
	for _, id := range to.Seats.Nodes {
		w.net.send(n.key, w.nodes[id].key, control.Packet{Group: to.ID, Body: m}.Frame(w.cluster()))
	}
	w.Coverage[fmt.Sprintf("false %T", m)]++
}
