package sim

import (
	"cmp"
	"errors"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/server/multihost"
)

// fullNode is a multihost.Node, as package node runs it, in a cluster whose only
// group is group 0.
type fullNode struct {
	*multihost.Node
	n       *node
	version uint64        // of the directory after the last round
	alarm   message.Ticks // when the next round is needed; 0: it is not
	checkAt message.Ticks // when the alarm is looked at next; 0: never

	openedAt message.Ticks // of its first round
	lead     int64         // of its replica's time over the simulator's in the last round, in milliseconds
	timed    bool          // lead is known
}

// openFullNode starts n on its log. own are the records of its host.
func openFullNode(n *node, rec host.Recovery) (p *fullNode, own [][]byte, err error) {
	w, signer := n.w, n.w.signers[n.id]
	dir := directory.NewCopy(w.governance.founding, w.governance.first, w.verifier)
	if n.saved != nil {
		if err := dir.Load(n.saved); err != nil {
			return nil, nil, err
		}
	}
	groups, err := multihost.ReadLog(rec.Records)
	if err != nil {
		return nil, nil, err
	}
	core, err := multihost.Open(
		multihost.Options{Driver: driver{n}, Log: n.disk, Signer: signer, Verifier: w.verifier, Protocol: w.result.Protocol,
			Founding: w.governance.founding, Directory: dir, Plan: w.governance.plan,
			Corrections: n.corrections, SaveCorrections: n.correctionSaver()},
		multihost.Recovery{Recovery: rec, Member: slices.Contains(w.cfg.Members, signer.Public()), Stored: []uint64{0}})
	if err != nil {
		return nil, nil, err
	}
	if slices.Contains(w.plan.kindOf, kindSelective) { // the probes would change the runs of other seeds
		core.AwaitLinks()
	}
	return &fullNode{Node: core, n: n, version: dir.Version}, groups[0].Records, nil
}

func (m *fullNode) begin(now message.Ticks, wall int64) {
	m.openedAt = cmp.Or(m.openedAt, now)
	m.Begin(now, wall, false)
}

func (m *fullNode) receive(from host.Source, f *wire.Frame) { m.Receive(from.Client, f) }
func (m *fullNode) linkUp(peer *node)                       { m.LinkUp(peer.key()) }
func (m *fullNode) ran()                                    { m.Ran(0) }
func (m *fullNode) needsFlush() bool                        { return m.n.host != nil && m.NeedsFlush(0) }
func (m *fullNode) flushed(seq uint64)                      { m.Flushed(0, seq) }

// End closes a round and checks the directory. Its file is saved now and then, so a
// restart may find an old one.
func (m *fullNode) End() {
	m.Node.End()
	m.checkReady()
	m.checkClock()
	n, dir := m.n, m.Directory()
	if dir.Version == m.version || n.dark {
		return
	}
	if m.version = dir.Version; n.correct() {
		n.w.governance.check(n, dir)
	}
	if !n.data.Chance(1, 2) {
		n.saved = dir.Export()
	}
}

// carry returns the records that replace the log once the rows are durable up
// to a slot, or nil if the log must stay.
func (m *fullNode) carry(flushed uint64) [][]byte {
	n := m.n
	if n.host == nil {
		return nil
	}
	if n.round(func() { m.flushed(flushed) }); !n.up || n.dark {
		return nil
	}
	records, err := m.Carry(nil) // only a node with several groups reads its log for this
	if err != nil {
		panic("sim: " + err.Error())
	}
	return records
}

// schedule arranges the next round that the node needs without any input.
func (m *fullNode) schedule() {
	m.alarm = 0
	switch after, needed := m.Wake(); {
	case !needed:
	case after == 0:
		m.n.wake()
	case after == 1:
		m.n.tickSoon()
	case m.sleepsUntilLateSweep(after):
	default:
		m.alarm = m.n.ticks() + after
		m.awaitAlarm()
	}
}

// sleepsUntilLateSweep is awaitsLateSweep by the group's time, which may gain 1% while the node sleeps.
func (m *fullNode) sleepsUntilLateSweep(after message.Ticks) bool {
	r, sleep := m.Replica(0), int64(after)*int64(tick/millisecond)
	return r != nil && m.n.awaitsLateSweep(r.Now()+sleep+sleep/99)
}

// awaitsLateSweep reports whether an alarm, in wall time, is no earlier than a sweep of sessions
// that lies beyond the end of the run. Queueing it would look like a group that is not silent.
func (n *node) awaitsLateSweep(alarm int64) bool {
	if n.host == nil {
		return false
	}
	sweep := n.host.Plane().SweepDue()
	return alarm >= sweep && sweep > n.wall()+n.w.plan.sessions.Expiry/4
}

// alarmCheck is the longest time for which an alarm is queued. Events cannot be cancelled,
// and a distant one that is no longer needed would look like a group that is not silent.
const alarmCheck = message.Ticks(5 * second / tick)

func (m *fullNode) awaitAlarm() {
	n := m.n
	at := min(m.alarm, n.ticks()+alarmCheck)
	if m.checkAt != 0 && m.checkAt <= at {
		return
	}
	m.checkAt = at
	n.call(micros(at-n.ticks())*tick, func() {
		if m.checkAt != at {
			return
		}
		if m.checkAt = 0; m.alarm > n.ticks() {
			m.awaitAlarm()
		} else if m.alarm != 0 {
			n.wake()
		}
	})
}

// driver is the network and the store of a node as multihost sees them.
type driver struct{ n *node }

// Send implements multihost.Driver.
func (d driver) Send(to placement.Node, f *wire.Frame) { d.Reply(to.Key, f) }

// Reply implements multihost.Driver.
func (d driver) Reply(to auth.PublicKey, f *wire.Frame) {
	if id := slices.IndexFunc(d.n.w.signers, func(s auth.Signer) bool { return s.Public() == to }); id >= 0 {
		sender(d).ToReplica(id, f)
	} else {
		sender(d).ToClient(to, f)
	}
}

// errOtherGroup reports a directory that has changed without its operator.
var errOtherGroup = errors.New("the node was placed in a second group")

// Open implements multihost.Driver.
func (d driver) Open(first *message.Config) (multihost.Resources, error) {
	if first.Group != 0 {
		return nil, errOtherGroup
	}
	return d, nil
}

// Remove implements multihost.Driver.
func (d driver) Remove(uint64) error {
	return errors.New("the node deleted the store of its only group")
}

// Options implements multihost.Resources.
func (d driver) Options() host.Options { return d.n.hostOptions() }

// Start implements multihost.Resources.
func (d driver) Start(o host.Options, rec host.Recovery) (*host.Host, error) {
	h, err := host.Open(o, rec)
	if err == nil {
		d.n.host = h
		h.Plane().SetShares(d.n.fitsShare)
	}
	return h, err
}

// Enter implements multihost.Resources.
func (d driver) Enter(cfg *message.Config, members *placement.Configuration, out host.Outbox) host.Outbox {
	if d.n.enter(cfg, members, out); d.n.misbehaves() {
		return d.n.front
	}
	return out
}

// Close implements multihost.Resources.
func (d driver) Close(release func()) {
	d.n.host, d.n.queue = nil, nil
	release()
}
