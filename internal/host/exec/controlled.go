package exec

import (
	"cmp"
	"crypto/sha256"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/trail"
	"github.com/tagma-db/tagma/machine"
)

// controlled is the authority of a group's replicated control state, which exists from
// protocol 2 on. Its checks of clients are in fence.go.
type controlled struct {
	x     *Executor
	state *group.State
}

// leased reports whether the machine's deadlines are on the lease clock, so that the due
// index is in the group's running time instead of agreed time.
func (c *controlled) leased() bool {
	_, leased := c.x.Machine.(machine.Leased)
	return leased
}

func (c *controlled) serves(keyspace []byte) (group.Clock, bool) {
	clock, served := c.state.Serves(keyspace)
	if !c.leased() {
		clock = group.Clock{}
	}
	return clock, served
}

func (c *controlled) deadlineTime(keyspace []byte) int64 {
	if !c.leased() {
		return c.state.CallTime(keyspace, c.x.state.Time)
	}
	clock, _ := c.state.Serves(keyspace)
	return clock.At(c.state.Running(c.x.state.Time))
}

func (c *controlled) indexTime() int64 {
	if c.leased() {
		return c.state.Running(c.x.state.Time)
	}
	return c.x.state.Time
}

func (c *controlled) wakeTime(due int64) int64 {
	own := c.state.Due()
	if s := c.waitingSplit(); s != nil { // locks end in slots with requests, so empty ones would do nothing
		own, due = earlier(c.state.DueBesideTask(), c.state.WallTime(s.drainBy)), c.firstDueBeside(s)
	}
	if c.restoreWaits() {
		own = c.state.DueBesideTask()
	}
	if c.firstAbandoned() != nil {
		own = earlier(own, c.state.WallTime(c.state.Running(c.x.state.Time)))
	}
	if c.leased() {
		due = c.state.WallTime(due)
	}
	return earlier(earlier(due, own), c.x.state.derived.ledgersDue)
}

// earlier returns the earlier of two times, of which 0 is never.
func earlier(a, b int64) int64 { return min(cmp.Or(a, b), cmp.Or(b, a)) }

func (c *controlled) newCall(keyspace []byte, client auth.PublicKey, version int) machine.Call {
	call := machine.Call{Keyspace: keyspace, Principal: client, Protocol: version, MachineVersion: c.x.MachineVersion()}
	if s := c.state; protocol.Has(version, protocol.Directory) { // else this slot has upgraded the group
		call.Limits, call.Delegate = s.Policy.Settings.Limits(), s.Policy.Client(client).Has(directory.Delegate)
		call.Floor = s.Floor()
		call.Logins = s.Policy.Logins
	}
	if protocol.Has(c.state.Policy.Protocol, protocol.Grants) { // a policy binds at once, and its version only from the next slot
		call.Grants = c.grants(client, keyspace)
	}
	if protocol.Has(version, protocol.Permanence) {
		call.Permanent = c.state.Policy.Permanent.Covers(keyspace)
	}
	if protocol.Has(version, protocol.SingleUseLogins) {
		call.Cluster = c.x.epoch.Config.Cluster
	}
	return call
}

func (c *controlled) orderedCall(t *tracked, q *message.Request) machine.Call {
	call := c.newCall(q.Keyspace, q.Client, t.version)
	call.Seq, call.Time = c.x.state.Seq+c.state.SeqOffset, c.state.CallTime(q.Keyspace, c.x.state.Time)
	call.LeaseLag = call.Time - c.deadlineTime(q.Keyspace)
	return call
}

func (c *controlled) beginSlot(t *tracked) {
	t.control, t.env = c.state, c.x.env(t)
	c.state.Begin(t.env)
	c.resumeSplit(t)
	t.commits = c.beginCommits(t)
}

// executeRequest has a move charge the client for the request's writes.
func (c *controlled) executeRequest(t *tracked, q *message.Request) {
	if c.state.Copies(q.Keyspace) && c.pays(q) {
		c.state.Bill(q.Keyspace, q.Client, func() { c.x.executeRequest(t, q) })
	} else {
		c.x.executeRequest(t, q)
	}
}

func (c *controlled) executeCluster(t *tracked, client auth.PublicKey, op []byte) []byte {
	if _, tag := control.PeekOp(op); tag != 0 {
		if page := c.answerListing(t, client, op); page != nil {
			return page
		}
		if result := c.answerRestore(t, client, op); result != nil {
			return result
		}
		if result := c.answerHold(t, client, op); result != nil {
			return result
		}
		if tag == control.TagNotify && t.commits != nil {
			return t.commits.witness(client, op)
		}
		return c.state.Execute(t.env, client, op)
	}
	if result, ok := c.x.enable(t, op); ok {
		return result
	}
	return placement.Result(c.state.Change(t.env, op))
}

func (c *controlled) runTask(t *tracked) (changed [][]byte) {
	c.discardAbandoned(t)
	if order, pending := c.state.Restore(); pending {
		return c.runRestore(t, order)
	}
	if order, number, ok := c.state.Split(); ok {
		if c.x.supervisor != nil && c.x.supervisor.HoldsSplit(t.split.progress()) {
			return nil
		}
		return c.runSplit(t, order, number)
	}
	task, pending := c.state.Task()
	if !pending {
		return nil
	}
	if order, ok := task.Restore(); ok && t.has(protocol.StagedRestores) {
		return c.runRestore(t, order) // a recovered cluster may still have the policy of an older genesis
	}
	if m, ok := c.x.Machine.(machine.AccessResetter); ok && task.Kind == directory.ResetAccess {
		m.ResetAccess(t.metered(task.Keyspace))
		t.trail.Add(trail.Event{Kind: trail.AccessReset, Keyspace: task.Keyspace})
	}
	if task.Kind == directory.DeleteKeyspace {
		t.cancelRestore(sha256.Sum256(task.Keyspace))
	}
	done := task.Kind != directory.DeleteKeyspace || t.deleteKeyspace(c.x.Machine, sha256.Sum256(task.Keyspace))
	if done && task.Kind == directory.DeleteKeyspace {
		t.trail.Add(trail.Event{Kind: trail.KeyspaceDeleted, Keyspace: task.Keyspace})
	}
	c.state.Worked(done)
	return [][]byte{task.Keyspace}
}

func (c *controlled) endSlot(t *tracked, mayEnd bool) (boundary bool) {
	g, out := c.x.state, c.state.End(t.env, mayEnd)
	g.Summary = c.state.Summary
	if out.Touched {
		g.changes++
		g.protocol, g.preparing = max(g.protocol, c.state.Policy.Protocol), c.state.Preparing(t.env)
		g.RaiseMachine(c.state.Policy.MachineVersion())
	}
	if out.Next != nil {
		t.env.Control.Set([]byte{rowConfiguration}, out.Next.Encode())
		g.Next = out.Next.Digest()
	}
	if out.Boundary {
		g.derived.dueAfter = 0
	}
	return out.Boundary
}
