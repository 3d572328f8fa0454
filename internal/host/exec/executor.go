package exec

import (
	"bytes"
	"errors"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/trail"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/machine"
)

// Options decide what execution does, so they are the same at every replica of a group.
// They are those of host.Options.
type Options struct {
	Machine    machine.Machine
	Verifier   auth.Verifier
	Sessions   SessionLimits
	Founded    int                       // protocol version of the first slot; 0 means 1
	Founding   *directory.Founding       // nil: the group never has a control state
	Allowed    func(auth.PublicKey) bool // the clients of a group without a control state
	Membership placement.Rules           // for changes of members in such a group

	Audit trail.Sink // may be nil; it decides nothing, so replicas may differ in it
}

// State is a group's replicated state at one replica. Whoever owns the Executor opens,
// saves and transfers it.
type State struct {
	Record
	Rows *engine.Engine

	derived derived
	changes uint64 // see Changes
	jumps   uint64 // see Position
	err     error  // the first control state that did not fit the Founding
}

// derived is what an Executor caches of the rows.
type derived struct {
	control  *controlled // nil: it is not loaded, or the group has none
	due      int64       // see nextDue, as of the slot before dueAfter
	dueAfter uint64
	// ledgersDue is likewise the agreed time at which a ledger's outcomes expire next.
	ledgersDue int64
	uploads    bool     // likewise, see hasUploads
	sweep      *sweep   // see storedSweep
	looked     struct { // by look
		request *message.Request
		seq     uint64
		session *session
	}

	// allowances follow from the recent slots, and decide no result. Each client key has at most one.
	allowances map[auth.PublicKey][]byte // see slotClients
}

// Replace says that the rows have jumped to the slot of a record, other than by execution.
func (s *State) Replace(r Record) {
	s.Record, s.derived = r, derived{}
	s.changes++
	s.jumps++
}

// Changes rises whenever the control state may have changed.
func (s *State) Changes() uint64 { return s.changes }

// Err is the first error of the rows or of their content. The replica must stop.
func (s *State) Err() error { return errors.Join(s.err, s.Rows.Err()) }

// Executor applies committed batches to a State, and answers questions about it.
// It is not safe for concurrent use.
type Executor struct {
	Options
	state *State
	epoch directory.Epoch
	out   Outcome // its slices are reused

	tentative  *tentativeRun // nil unless the state is a scratch copy
	supervisor Supervisor    // nil unless an offline state has lost rows

	subscribers Subscribers // see Feed; may be nil

	splits       SplitCounts
	transactions twophase.Counts
	notices      []twophase.Notice // see TakeNotices; at most maxNotices
	opened       bool              // see HasNotices
}

// New returns the Executor of a state. Only Protocol, Epoch and Over may be called before the
// state has its Rows.
func New(o Options, s *State, first directory.Epoch) *Executor {
	return &Executor{Options: o, state: s, epoch: first}
}

// Enter names the epoch of the slots that follow.
func (x *Executor) Enter(e directory.Epoch) { x.epoch = e }

// Epoch returns the epoch that was entered last.
func (x *Executor) Epoch() directory.Epoch { return x.epoch }

// Over reports whether the last executed slot was the last of the epoch.
func (x *Executor) Over() bool {
	return !x.state.Next.IsZero() && x.state.Seq != uint64(x.epoch.Config.Base.Seq)
}

// track returns the executed state, with no cost counted yet.
func (x *Executor) track() *tracked {
	t := &tracked{store: x.state.Rows, version: x.Protocol(), machine: x.MachineVersion(), tentative: x.tentative, agreed: x.state.Time}
	if x.Founding == nil { // such a group is never upgraded or recovered
		t.stamped = 1
	}
	return t
}

// Outcome is what the execution of a batch leaves for the caller to do. Replies, Postponed
// and Report are valid until EndSlot, and the rest until the next Execute.
type Outcome struct {
	Replies    []Reply            // in the order of the batch, at most one for each request
	Postponed  []*message.Request // for which the batch had no room, in its order
	Changed    [][]byte           // keyspaces that may have changed; the last may repeat another
	Defragment []wire.Digest      // hashes of keyspaces whose disk space is to be returned, ascending
	Written    int                // bytes, roughly
	Boundary   bool               // the state needs a checkpoint that puts the changes into the trees
	Deferred   bool               // it is time for a boundary, but the group is busy and nobody needs one
	Published  bool               // the control state asked for it: rights or placement may have changed
	Report     Report
}

// Reply is the answer to a request, without the view.
type Reply struct {
	message.Reply
	Request *message.Request
	Reason  control.Reason // of a refusal whose cause is placement or policy; else Allowed
}

// Address completes a reply from its Request and the current state, and reports whether the
// client awaits it. The replies of an Outcome are complete.
func (x *Executor) Address(r *Reply) bool {
	q := r.Request
	if x.isWitness(q) {
		return false
	}
	if r.Status == message.Denied && x.Founding != nil {
		r.Status = message.Refused // the others may be past an upgrade, and have added this client
	}
	if r.Status == message.Refused {
		a := x.authority()
		if r.Reason = a.fence(q); r.Reason == control.Allowed && a.throttled(q) {
			r.Reason = control.Throttled
		}
	}
	r.Session, r.Number = q.Session, q.Number
	return true
}

// isWitness reports whether a request is a member's statement, which awaits no reply.
func (x *Executor) isWitness(q *message.Request) bool {
	if !bytes.Equal(q.Keyspace, pbft.ClusterKeyspace) || !x.Has(protocol.Directory) {
		return false
	}
	_, tag := control.PeekRequest(q)
	return tag == control.TagWitness || tag == control.TagNotify && x.Has(protocol.Transactions)
}
