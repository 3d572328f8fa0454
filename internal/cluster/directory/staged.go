package directory

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

const (
	stagedRow = "S" // from protocol 4 on

	// MaxRestoredKeyspaces bounds the keyspaces of one staged restore.
	MaxRestoredKeyspaces = 1 << 16
)

// The times after which an undecided restore cancels itself, in milliseconds.
const (
	RestoreIdleLimit  = 600_000 // without a renewal of the upload, or of waiting for other changes
	restoreCheckLimit = 120_000
	RestoreCloseLimit = 30_000
)

// StageRestore approves what a RestoreKeyspaces does, but keeps the target's data until all rows
// have arrived (docs/internals/protocol/restores.md).
type StageRestore struct {
	RestoreKeyspaces
	// Keyspaces are those of the plan. They tell each group how many it must have, so that the
	// operator who uploads cannot leave one out.
	Keyspaces shardKeys
	Premise   RestorePremise
}

type shardKeys []ShardKey // at most MaxRestoredKeyspaces, in the order of the plan

func (k *shardKeys) Code(c *codec.Coder) { codec.List(c, k, MaxRestoredKeyspaces, codec.Number) }

// Tag implements Command.
func (*StageRestore) Tag() uint8 { return 46 }

// Code implements codec.Value.
func (x *StageRestore) Code(c *codec.Coder) {
	x.RestoreKeyspaces.Code(c)
	x.Keyspaces.Code(c)
	codec.Enum(c, &x.Premise, restorePremiseEnd)
}

// Digest covers the rows and the list of their keyspaces.
func (x *StageRestore) Digest() wire.Digest {
	return sha256.Sum256(slices.Concat(x.Plan[:], codec.Encode(&x.Keyspaces)))
}

func (x *StageRestore) String() string {
	text := x.describe(x.Digest()) + " What it holds is deleted once all rows have arrived. That cannot be undone."
	if x.Premise == EmptyTarget {
		text = fmt.Sprintf("Fill %s, which is empty, with a copy of %s. No data is deleted.", x.describeTarget(), x.describeSource(x.Digest()))
	}
	if x.Premise != NoPremise {
		text += " The restore is cancelled if " + x.Premise.breach() + "."
	}
	return text
}

func (x *StageRestore) run(d *Directory) error {
	if len(x.Keyspaces) == 0 || x.Keyspaces[0] != KeyOf(x.Target) {
		return errors.New("the plan of a restore must begin with its target")
	}
	if err := x.keepPermanent(d); err != nil && x.Premise != EmptyTarget {
		return err
	}
	if err := d.supersedeRestore(); err != nil {
		return err
	}
	r := &StagedRestore{RestoreGrant: x.grant(d), Keyspaces: x.Keyspaces, Premise: x.Premise}
	d.put(stagedRow, r)
	return d.editPolicy(func(p *Policy) error {
		p.Restore, p.Spare = RestoreGrant{}, codec.Spare(codec.Encode(&StagedRestore{RestoreGrant: r.RestoreGrant}))
		return nil
	})
}

// Staging returns the grant of the staged restore that is not decided yet, or the zero value.
// It does not expire, because only group 0 may end that restore.
func (p *Policy) Staging() RestoreGrant {
	var r StagedRestore
	if p.Spare == "" || codec.Decode([]byte(p.Spare), &r) != nil {
		return RestoreGrant{}
	}
	return r.RestoreGrant
}

// Replaces reports whether a keyspace is the target of a staged restore, or one of its shards.
func (g *RestoreGrant) Replaces(keyspace []byte) bool {
	home, inTable := shard.HomeOf(string(keyspace))
	return g.Target != "" && (string(keyspace) == g.Target || g.Table && inTable && home == g.Target)
}

// RestorePhase is how far a staged restore has come.
type RestorePhase uint8

// The phases, in their order. Each before RestoreSwitching may lead to RestoreCancelled.
const (
	RestoreUploading RestorePhase = iota
	RestoreSettling               // the target's groups end their moves, splits and tasks
	RestoreChecking               // they check that they have all rows
	RestoreClosing                // the target ends its locks and stops serving
	RestoreSwitching              // it is decided, and the groups move the rows into place
	RestoreFinished
	RestoreCancelled
	restorePhaseEnd
)

func (p RestorePhase) String() string {
	return [...]string{"uploading", "waiting for other changes", "checking its rows", "closing its target", "switching", "finished", "cancelled"}[p]
}

// StagedRestore is the row of the cluster's last staged restore.
type StagedRestore struct {
	RestoreGrant  // Expires is the deadline of the phase
	Phase         RestorePhase
	Keyspaces     shardKeys      // until the groups are told to check them
	Premise       RestorePremise // likewise
	Closed, Ended int64          // when RestoreClosing and RestoreFinished began, in milliseconds since 1970
	Reason        string         // of the cancellation
	Spare         codec.Spare
}

// Code implements codec.Value.
func (r *StagedRestore) Code(c *codec.Coder) {
	r.code(c)
	codec.Enum(c, &r.Phase, restorePhaseEnd)
	r.Keyspaces.Code(c)
	codec.Enum(c, &r.Premise, restorePremiseEnd)
	codec.Numbers(c, &r.Closed, &r.Ended)
	c.Text(&r.Reason)
	r.Spare.Code(c)
}

// Running reports whether the restore, which may be nil, has not ended.
func (r *StagedRestore) Running() bool { return r != nil && r.Phase < RestoreFinished }

// Undecided reports whether the restore, which may be nil, can still be cancelled.
func (r *StagedRestore) Undecided() bool { return r != nil && r.Phase < RestoreSwitching }

// HoldsChanges reports whether the restore, which may be nil, keeps moves and splits from starting.
// After the decision, each of its groups is Busy instead.
func (r *StagedRestore) HoldsChanges() bool { return r.Undecided() && r.Phase != RestoreUploading }

// involves reports whether some ranges may have a part of the target. Only the groups know
// where the present shards of a table are.
func (r *StagedRestore) involves(ranges Ranges) bool {
	return r.Table && len(ranges) > 0 || ranges.Has(Position([]byte(r.Target)))
}

// Restore returns the last staged restore, or nil.
func (d *Directory) Restore() *StagedRestore { return decodeRow[StagedRestore](d.peek(stagedRow)) }

// RestoreDeadline returns when ExpireRestore is due, or 0.
func (d *Directory) RestoreDeadline() int64 {
	if r := d.Restore(); r.Undecided() {
		return r.Expires
	}
	return 0
}

// ExpireRestore cancels a restore whose deadline has come.
func (d *Directory) ExpireRestore() {
	if r := d.Restore(); r.Undecided() && d.now >= r.Expires {
		d.cancelRestore(r, "it timed out while "+r.Phase.String())
	}
}

// RestoreAction is what one operator may ask of an approved restore.
type RestoreAction uint8

// The actions. Each does nothing once its time has passed.
const (
	RenewRestore    RestoreAction = iota // the upload goes on
	CompleteRestore                      // all rows are uploaded, which the groups then check
	CancelRestore
)

// SteerRestore carries out an action. The restore's row shows what has come of it.
func (d *Directory) SteerRestore(by auth.PublicKey, id wire.Digest, action RestoreAction) error {
	switch r := d.Restore(); {
	case !d.Head().IsOperator(by):
		return errors.New("a restore needs an operator's key")
	case !r.Undecided() || r.ID != id:
	case action == CancelRestore:
		d.cancelRestore(r, "an operator asked for that")
		d.signLastNote(d.Head().Operators, by)
	case r.Phase != RestoreUploading:
	case action == RenewRestore:
		d.enterPhase(r, RestoreUploading, RestoreIdleLimit)
	default:
		d.enterPhase(r, RestoreSettling, RestoreIdleLimit)
		d.clearWayFor(r)
		d.advanceRestore()
	}
	return nil
}

func (d *Directory) enterPhase(r *StagedRestore, phase RestorePhase, limitMillis int64) {
	r.Phase, r.Expires = phase, d.now+limitMillis
	d.put(stagedRow, r)
}

// liveGroups yields the groups by ascending ID, each as it is when its turn comes.
func (d *Directory) liveGroups(yield func(*Group) bool) {
	for id := range d.Head().NextGroup {
		if g := d.Group(id); g != nil && !yield(g) {
			return
		}
	}
}

// clearWayFor cancels the splits and moves for which a restore might wait for hours.
func (d *Directory) clearWayFor(r *StagedRestore) {
	for g := range d.liveGroups {
		if r.involves(g.Ranges) {
			d.cancelSplit(g, nil)
		}
		if m := g.Orders.Move; m.Stage == Copying && r.involves(m.Ranges) {
			d.askToCancel(m)
		}
	}
}

// waitsFor reports whether a group keeps the restore in its phase.
func (r *StagedRestore) waitsFor(g *Group) bool {
	working, m := g.Orders.Task.Number > g.Status.Task, g.Orders.Move
	if r.Phase != RestoreSettling {
		return working && r.ordered(g)
	}
	return r.involves(g.Ranges) && (working || g.Condemned()) || m.Undecided() && r.involves(m.Ranges)
}

// advanceRestore begins the next phase once all groups have finished the present one. The slot
// that begins RestoreSwitching is the decision: no keyspace of the target serves or has a lock [I20].
func (d *Directory) advanceRestore() {
	r := d.Restore()
	if !r.Running() || r.Phase == RestoreUploading {
		return
	}
	for g := range d.liveGroups {
		if r.waitsFor(g) {
			return
		}
	}
	switch r.Phase {
	case RestoreSettling:
		d.orderChecks(r)
		r.Keyspaces = nil
		d.enterPhase(r, RestoreChecking, restoreCheckLimit)
	case RestoreChecking:
		r.Closed = d.now
		d.enterPhase(r, RestoreClosing, RestoreCloseLimit)
		d.orderPhase(r)
	case RestoreClosing:
		if r.Premise != NoPremise {
			d.orderPremise(r)
		} else {
			d.decideRestore(r, RestoreSwitching)
		}
	default:
		r.Ended = max(d.now, r.Closed)
		d.enterPhase(r, RestoreFinished, 0)
		d.Note(EventRecovery, "The restore of %s finished. It was unavailable for at most %d ms.", r.subject(), r.Ended-r.Closed)
	}
}

// decideRestore also withdraws the grant, upon which the groups delete the rows that no task needs.
func (d *Directory) decideRestore(r *StagedRestore, outcome RestorePhase) {
	r.Keyspaces = nil
	d.enterPhase(r, outcome, 0)
	d.orderPhase(r)
	p := d.Policy()
	p.Number, p.Spare = p.Number+1, ""
	d.putPolicy(p)
	d.RequireConfirmations() // an older tool may be waiting for the newest policy
}

func (d *Directory) cancelRestore(r *StagedRestore, reason string) {
	r.Reason = reason
	d.decideRestore(r, RestoreCancelled)
	d.Note(EventRecovery, "The restore of %s was cancelled, because %s. Its data is unchanged.", r.subject(), reason)
}

// supersedeRestore makes way for a new approval, because a cluster runs one restore at a time.
func (d *Directory) supersedeRestore() error {
	if r := d.Restore(); r.Undecided() {
		d.cancelRestore(r, "another restore was approved")
	} else if r.Running() {
		return fmt.Errorf("the restore of %s is switching; try again when `tagma status` no longer shows it", r.subject())
	}
	return nil
}

// InheritRestore ends the last restore of the cluster from which this one is founded. It may be nil.
func (d *Directory) InheritRestore(r *StagedRestore) {
	if r == nil || !protocol.Has(d.Protocol(), protocol.StagedRestores) {
		return
	}
	if r.Undecided() {
		r.Phase, r.Keyspaces, r.Reason = RestoreCancelled, nil, "the cluster was founded again"
	}
	d.put(stagedRow, r)
	for g := range d.liveGroups {
		d.repeatOutcome(g)
	}
}

// repeatOutcome tells a group that starts from a recovered state what to do with the keyspaces
// that a restore has closed there. It cannot know that by itself.
func (d *Directory) repeatOutcome(g *Group) {
	switch r := d.Restore(); {
	case r == nil:
	case r.Phase == RestoreSwitching || r.Phase == RestoreFinished:
		d.orderRestore(g, RestoreTask{ID: r.ID, Phase: RestoreSwitching})
	default:
		d.orderRestore(g, RestoreTask{Phase: RestoreCancelled})
	}
}
