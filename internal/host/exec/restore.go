package exec

import (
	"crypto/sha256"
	"errors"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/merkle"
	"github.com/tagma-db/tagma/internal/state/trail"
	"github.com/tagma-db/tagma/machine"
)

// A keyspace that is being restored is marked as being deleted, which hides it from clients,
// proofs and splits. Once its old rows are gone, only its restore row keeps the deletion from
// running. Both keys are in the session part, so they move with the keyspace.
var (
	restoreKey   = []byte{0xf0} // a control.RestoreState
	continuedKey = []byte{0xf1} // the start of a value that takes several pages
)

func (t *tracked) restoreState(hash wire.Digest) (s control.RestoreState) {
	if t.has(protocol.Restores) {
		if raw, ok := t.scopeOf(hash, partSessions).Peek(restoreKey); ok {
			codec.MustDecode(raw, &s)
		}
	}
	return s
}

func (t *tracked) setRestoreState(hash wire.Digest, s control.RestoreState) {
	rows := t.scopeOf(hash, partSessions)
	if rows.Set(restoreKey, codec.Encode(&s)); s.Stage != control.Loading {
		if _, ok := rows.Peek(continuedKey); ok {
			rows.Delete(continuedKey)
		}
	}
}

// loading reports whether a keyspace that is marked as being deleted holds restored rows instead.
func (t *tracked) loading(hash wire.Digest) bool {
	return t.restoreState(hash).Stage == control.Loading
}

// startLoading follows the deletion of a keyspace, and reports whether a restore has waited for it.
func (t *tracked) startLoading(hash wire.Digest) bool {
	s := t.restoreState(hash)
	if s.Stage != control.Clearing {
		return false
	}
	s.Stage = control.Loading
	t.setRestoreState(hash, s)
	return true
}

// cancelRestore lets the deletion of a keyspace run, if a restore is unfinished.
func (t *tracked) cancelRestore(hash wire.Digest) {
	if s := t.restoreState(hash); s.Unfinished() {
		s.Stage = control.RestoreCancelled
		t.setRestoreState(hash, s)
	}
}

// decodeRestore returns the step in a control.Restore or Stage that a version has, and otherwise nil.
func decodeRestore(group uint64, raw []byte, version int) (_ *control.Stage, staged bool) {
	if _, tag := control.PeekOp(raw); tag != control.TagRestore && tag != control.TagStage {
		return nil, false
	}
	op, err := control.DecodeOp(group, raw)
	if err != nil || !protocol.Has(version, op.Feature()) {
		return nil, false
	}
	if stage, ok := op.(*control.Stage); ok {
		return stage, true
	}
	return &control.Stage{Restore: *op.(*control.Restore)}, false
}

// answerRestore executes a control.Restore or Stage, and returns nil for anything else.
func (c *controlled) answerRestore(t *tracked, principal auth.PublicKey, raw []byte) []byte {
	op, staged := decodeRestore(c.x.epoch.Config.Group, raw, t.version)
	if op == nil {
		return nil
	}
	policy := c.state.Policy
	var result control.RestoreResult
	if !slices.Contains(policy.Operators, principal) && (op.Step != control.RestoreQuery || !policy.Client(principal).May(op.Keyspace, 0)) {
		result.Refusal = "a restore needs an operator's key"
	} else if _, result.Served = c.state.Serves(op.Keyspace); result.Served {
		r := restoreStep{c, t, op, sha256.Sum256(op.Keyspace), principal, staged}
		if err := r.run(); err != nil {
			result.Refusal = err.Error()
		}
		result.Policy, result.RestoreState = policy.Number, t.restoreState(r.hash)
		if staged {
			result.RestoreState = t.staging(op.Keyspace).RestoreState
		}
	}
	return codec.Encode(&result)
}

// restoreStep is the execution of one control.Restore or Stage.
type restoreStep struct {
	c         *controlled
	t         *tracked
	op        *control.Stage
	hash      wire.Digest
	principal auth.PublicKey
	staged    bool
}

func (r restoreStep) run() error {
	m, ok := r.c.x.Machine.(machine.Restorer)
	if !ok {
		return errors.New("this cluster's state machine cannot restore single keyspaces: it is no machine.Restorer")
	}
	s := r.t.restoreState(r.hash)
	switch step := r.op.Step; {
	case step == control.RestoreQuery:
		return nil
	case r.staged:
		return r.stage()
	case r.t.has(protocol.StagedRestores) && r.t.staging(r.op.Keyspace).enlisted:
		return errors.New("a staged restore is replacing the keyspace")
	case s.Stage != control.NeverRestored && s.ID == r.op.ID:
	case step != control.RestoreBegin:
		return errors.New("another restore of the keyspace has taken the place of this one")
	default:
		if err := r.begin(); err != nil {
			return err
		}
		s = r.t.restoreState(r.hash)
	}
	r.t.alsoChanged = append(r.t.alsoChanged, r.op.Keyspace)
	switch step := r.op.Step; {
	case !s.Unfinished():
	case step == control.RestoreCancel:
		r.t.cancelRestore(r.hash)
		r.t.deleteKeyspace(m, r.hash)
	case s.Stage == control.Clearing:
		r.t.metered(r.op.Keyspace) // for its name
		r.t.deleteKeyspace(m, r.hash)
	case step == control.RestoreLoad:
		return r.load(m, s)
	case step == control.RestoreFinish:
		return r.finish(m, s)
	}
	return nil
}

var errNotApproved = errors.New("the operators have not approved this restore, or their approval has expired or was replaced by another")

func (r restoreStep) begin() error {
	grant := r.c.state.Policy.Restore
	_, err := merkle.VerifyItem(grant.Plan, merkle.Item{Name: r.op.Keyspace, Digest: r.op.Link}, r.op.Proof)
	if err != nil || grant.ID != r.op.ID || !grant.Covers(r.op.Keyspace, r.t.present) {
		return errNotApproved
	}
	r.t.setRestoreState(r.hash, control.RestoreState{ID: grant.ID, Plan: grant.Plan, Stage: control.Clearing, Link: r.op.Link})
	return nil
}

// nextPage returns the step's page, if it is the one that a restore expects.
func (r restoreStep) nextPage(s control.RestoreState) (page control.RestorePage, _ error) {
	if control.PageLink(sha256.Sum256(r.op.Page), r.op.Link) != s.Link || codec.Decode(r.op.Page, &page) != nil {
		return nil, errors.New("this is not the next page of the approved restore")
	}
	return page, nil
}

func (r restoreStep) load(m machine.Restorer, s control.RestoreState) error {
	page, err := r.nextPage(s)
	if err != nil {
		return err
	}
	r.t.restorePage(m, r.op.Keyspace, page)
	s.Pages, s.Link = s.Pages+1, r.op.Link
	r.t.setRestoreState(r.hash, s)
	return nil
}

// restorePage gives the rows of a page to the machine.
func (t *tracked) restorePage(m machine.Restorer, keyspace []byte, page control.RestorePage) {
	rows, own := t.metered(keyspace), t.scope(keyspace, partSessions)
	for i, row := range page {
		if i == 0 {
			if start, ok := own.Get(continuedKey); ok {
				row.Value = slices.Concat(start, row.Value)
				own.Delete(continuedKey)
			}
		}
		if row.Continued {
			own.Set(continuedKey, row.Value)
		} else {
			m.RestoreRow(rows, row.Key, row.Value)
		}
	}
}

// RestoreTime serves the RestoreRow of a service, which gets no call. It is what machine.Call.Time would be.
func (s *scoped) RestoreTime() int64 { return s.t.control.CallTime(s.usage.name, s.t.env.Time) }

func (r restoreStep) finish(m machine.Restorer, s control.RestoreState) error {
	if !s.Link.IsZero() {
		return errors.New("pages of the restore are missing")
	}
	r.t.finishRestore(m, r.c.orderedCall(r.t, &message.Request{Keyspace: r.op.Keyspace, Client: r.principal}), s)
	return nil
}

// finishRestore shows the keyspace of a call, which has all its rows.
func (t *tracked) finishRestore(m machine.Restorer, call machine.Call, s control.RestoreState) {
	rows := t.metered(call.Keyspace)
	m.FinishRestore(rows, call)
	t.trail.Add(trail.Event{Kind: trail.KeyspaceRestored, Keyspace: call.Keyspace})
	rows.usage.deleting, s.Stage = false, control.Restored
	t.setRestoreState(rows.usage.hash, s)
}

// LoadsPage reports whether a request to the cluster keyspace adds restored rows.
func (x *Executor) LoadsPage(q *message.Request) (loads bool) {
	q.Each(func(raw []byte) {
		group, _ := control.PeekOp(raw)
		op, _ := decodeRestore(group, raw, x.Protocol())
		loads = loads || op != nil && op.Step == control.RestoreLoad
	})
	return loads
}

// Keyspace returns the machine's rows of a keyspace, which must not be written, and its size.
func (x *Executor) Keyspace(name []byte) (machine.Rows, control.KeyspaceUsage) {
	return x.track().scope(name, partMachine), x.Describe(sha256.Sum256(name))
}

// Keyspaces returns all that store something and are not being deleted or restored, by ascending hash.
func (x *Executor) Keyspaces() (list []control.KeyspaceUsage) {
	stored := func(k control.KeyspaceUsage) bool { return !k.Deleting }
	for page := (control.KeyspacePage{More: true}); page.More; {
		page = x.track().listKeyspaces(page.Next, stored)
		list = append(list, page.Keyspaces...)
	}
	return list
}

// Restoring returns the keyspaces whose restore is unfinished, by ascending hash. It visits every keyspace.
func (x *Executor) Restoring() (names []string) {
	t := x.track()
	for hash, found := t.nextKeyspace([]byte{spacePartition}); found; {
		if !isInternal(hash) {
			if s := t.restoreState(hash); s.Unfinished() {
				names = append(names, string(t.readUsage(hash).name))
			}
		}
		_, after := t.scopeOf(hash, partMachine).bounds(nil, nil)
		hash, found = t.nextKeyspace(after)
	}
	return names
}
