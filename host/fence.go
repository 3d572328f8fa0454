package host

import (
	"bytes"
	"slices"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/pbft"
)

// serves reports whether the group serves a keyspace, and returns the clock of its deadlines.
func (h *Host) serves(keyspace []byte) (group.Clock, bool) {
	s := h.controlled()
	if s == nil {
		return group.Clock{}, true
	}
	clock, served := s.Serves(keyspace)
	if _, leased := h.o.Machine.(machine.Leased); !leased {
		clock = group.Clock{}
	}
	return clock, served
}

// deadlineTime returns what the clock of a keyspace's deadlines shows in the current slot.
func (h *Host) deadlineTime(keyspace []byte) int64 {
	s := h.controlled()
	if s == nil {
		return h.state.time
	}
	if _, leased := h.o.Machine.(machine.Leased); !leased {
		return s.CallTime(keyspace, h.state.time)
	}
	clock, _ := s.Serves(keyspace)
	return clock.At(s.Running(h.state.time))
}

// owns reports whether a request is for this group.
func (h *Host) owns(q *pbft.Request) bool {
	if bytes.Equal(q.Keyspace, pbft.ClusterKeyspace) {
		id, _ := control.PeekRequest(q)
		return id == h.cfg.Group
	}
	_, served := h.serves(q.Keyspace)
	return served
}

// fenceRead says why a client may not read or watch a keyspace here now.
func (h *Host) fenceRead(client auth.PublicKey, keyspace []byte) control.Reason {
	s := h.controlled()
	switch {
	case s == nil:
	case bytes.Equal(keyspace, pbft.ClusterKeyspace):
		if !s.Admits(h.env(&tracked{store: h.rows}), client) {
			return control.Denied
		}
	case !s.Policy.Client(client).May(keyspace, 0):
		return control.Denied
	default:
		if _, served := s.Serves(keyspace); !served {
			return control.NotServed
		}
	}
	return control.Allowed
}

// fence says why a request may not touch its session here now. The answer is never
// definite: a replica with another policy, or another group, may execute the request.
func (h *Host) fence(q *pbft.Request) control.Reason {
	s := h.controlled()
	if s == nil {
		return control.Allowed
	}
	if bytes.Equal(q.Keyspace, pbft.ClusterKeyspace) {
		if !h.owns(q) {
			return control.NotServed
		}
	} else if h.readOnlyClient(q.Client) && !onlyReads(h.o.Machine, h.newCall(q.Keyspace, q.Client, h.Protocol()), q) {
		return control.Denied
	}
	return h.fenceRead(q.Client, q.Keyspace)
}

func (h *Host) readOnlyClient(key auth.PublicKey) bool {
	s := h.controlled()
	return s != nil && !s.Policy.Client(key).Has(directory.Write)
}

// listed is the check of clients in a group without a policy.
func (h *Host) listed(client auth.PublicKey) bool {
	return h.controlled() != nil || h.o.Allowed(client)
}

// throttled reports whether a request must wait so that a move can finish.
func (h *Host) throttled(q *pbft.Request) bool {
	s := h.controlled()
	return s != nil && s.Throttles(q.Keyspace) && s.Delays(h.env(&tracked{store: h.rows}), q.Keyspace, q.Client) && h.pays(q)
}

// billed runs execute, and has a move charge the client of a request for its writes.
func (h *Host) billed(t *tracked, q *pbft.Request, execute func()) {
	if t.control != nil && t.control.Copies(q.Keyspace) && h.pays(q) {
		t.control.Bill(q.Keyspace, q.Client, execute)
	} else {
		execute()
	}
}

// pays reports whether a move may hold a request back: one that grows its keyspace, or from
// protocol 3 on one of a read-only key, whose cached results must be copied too.
func (h *Host) pays(q *pbft.Request) (grows bool) {
	if bytes.Equal(q.Keyspace, pbft.ClusterKeyspace) {
		return false
	}
	grows = h.Protocol() >= protocol.V3 && h.readOnlyClient(q.Client)
	m, ok := h.o.Machine.(machine.Saver)
	q.Each(func(op []byte) { grows = grows || !ok || m.Grows(op) })
	return grows
}

// explainRefusal tells the client of a refused request why, if placement or policy is the cause.
func (h *Host) explainRefusal(q *pbft.Request) {
	reason := h.fence(q)
	if reason == control.Allowed && h.throttled(q) {
		reason = control.Throttled
	}
	h.refuse(q.Client, 0, q.Keyspace, reason)
}

// refuse sends a control.Refusal, unless the reason is Allowed, and reports whether it did.
func (h *Host) refuse(client auth.PublicKey, nonce uint64, keyspace []byte, reason control.Reason) bool {
	if reason != control.Allowed && h.replica != nil {
		h.o.Outbox.ToClient(client, control.Packet{Group: h.cfg.Group, Nonce: nonce, Body: &control.Refusal{Reason: reason, Keyspace: keyspace}}.Frame(h.cfg.Cluster))
	}
	return reason != control.Allowed
}

func (h *Host) dropRefusedWatchers() {
	h.watchers = slices.DeleteFunc(h.watchers, func(w watcher) bool {
		return h.refuse(w.client, w.Nonce, w.Keyspace, h.fenceRead(w.client, w.Keyspace))
	})
}

// isWitness reports whether a request is a member's statement, which awaits no reply.
func (h *Host) isWitness(q *pbft.Request) bool {
	if !bytes.Equal(q.Keyspace, pbft.ClusterKeyspace) || h.Protocol() == protocol.Oldest {
		return false
	}
	_, tag := control.PeekRequest(q)
	return tag == control.TagWitness
}

// onlyReads reports whether the machine calls every operation of a request a read or a
// login. That follows from the operation alone, so it is asked about an empty keyspace.
func onlyReads(m machine.Machine, call machine.Call, q *pbft.Request) bool {
	reader, reads := m.(machine.Reader)
	logins, _ := m.(machine.Authenticator)
	var rows noRows
	q.Each(func(op []byte) {
		if call.Op = op; reads && (logins == nil || !logins.IsLogin(op)) {
			_, _, reads = reader.Read(&rows, call)
		}
	})
	return reads && !rows.wrote
}

// noRows is an empty keyspace that only notes writes.
type noRows struct{ wrote bool }

func (r *noRows) Set(_, _ []byte)                              { r.wrote = true }
func (r *noRows) Add(_, _ []byte)                              { r.wrote = true }
func (r *noRows) Delete([]byte)                                { r.wrote = true }
func (*noRows) Get([]byte) ([]byte, bool)                      { return nil, false }
func (*noRows) First([]byte, int) (key, value []byte, ok bool) { return nil, nil, false }
func (*noRows) Scan(_, _ []byte, _ func(_, _ []byte) bool)     {}
func (*noRows) ScanBack(_, _ []byte, _ func(_, _ []byte) bool) {}

// visibleEvidence removes the items that could show a key the data of keyspaces that it
// may not read. Signed items hold digests, but the others are whatever a replica has sent.
func (h *Host) visibleEvidence(key auth.PublicKey, items []*pbft.Evidence) []*pbft.Evidence {
	if s := h.controlled(); s != nil {
		x := s.Policy.Client(key)
		if x != nil && len(x.Keyspaces) == 0 || slices.Contains(s.Policy.Operators, key) || slices.Contains(h.cfg.Members, key) {
			return items
		}
	} else if h.o.Founding == nil || h.Protocol() == protocol.Oldest {
		return items
	}
	return slices.DeleteFunc(items, func(e *pbft.Evidence) bool { return !e.Charge.Signed() })
}
