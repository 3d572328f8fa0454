package control

import (
	"crypto/sha256"
	"slices"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// TagRestore is the tag of a Restore, whose result is a RestoreResult.
const TagRestore = 26

// Bounds of a restore, in bytes.
const (
	RestorePageBytes = 256 << 10 // of rows, after which a page ends
	MaxRestoreKey    = 60 << 10
	maxRestorePage   = 4 * RestorePageBytes
	maxRestoreProof  = 1 << 10
)

// RestoreStep is what a Restore asks for.
type RestoreStep uint8

// The steps of a restore. All but RestoreQuery need an operator's key, and can be repeated.
const (
	RestoreQuery  RestoreStep = iota
	RestoreBegin              // hides and deletes the keyspace, if the policy has a grant for it
	RestoreLoad               // adds the next page
	RestoreFinish             // shows the keyspace, once it has all pages
	RestoreCancel             // deletes it instead
	restoreStepEnd
)

// Restore takes one step in restoring a keyspace, at the group that serves it.
type Restore struct {
	Keyspace []byte
	Step     RestoreStep
	ID       wire.Digest // of the directory.RestoreGrant
	Link     wire.Digest // RestoreBegin: that of the first page; RestoreLoad: that of the next
	Proof    []byte      // RestoreBegin: that the grant's plan lists the keyspace with Link
	Page     []byte      // RestoreLoad: an encoded RestorePage
}

// Tag implements Op.
func (*Restore) Tag() uint8 { return TagRestore }

// Code implements codec.Value.
func (x *Restore) Code(c *codec.Coder) {
	c.Bytes(&x.Keyspace, message.MaxKeyspace)
	codec.Enum(c, &x.Step, restoreStepEnd)
	codec.Hash(&x.ID, c)
	codec.Hash(&x.Link, c)
	c.Bytes(&x.Proof, maxRestoreProof)
	c.Bytes(&x.Page, maxRestorePage)
	c.Require(len(x.Keyspace) > 0 && !slices.Equal(x.Keyspace, pbft.ClusterKeyspace))
}

// TagStage is the tag of a Stage, whose result is a RestoreResult.
const TagStage = 28

// Stage is a Restore for a directory.StageRestore. It stores the pages beside the keyspace, which
// goes on serving. It has no step after RestoreLoad, because group 0 decides the rest.
type Stage struct {
	Restore
	Access wire.Digest // RestoreBegin: what directory.SameAccess requires of the keyspace
}

// Tag implements Op.
func (*Stage) Tag() uint8 { return TagStage }

// Code implements codec.Value.
func (x *Stage) Code(c *codec.Coder) {
	x.Restore.Code(c)
	codec.Hash(&x.Access, c)
	c.Require(x.Step <= RestoreLoad)
}

// SteerRestore asks group 0 to act on a staged restore. It needs an operator's key.
type SteerRestore struct {
	ID     wire.Digest
	Action directory.RestoreAction
}

// Tag implements Op.
func (*SteerRestore) Tag() uint8 { return 29 }

// Code implements codec.Value.
func (x *SteerRestore) Code(c *codec.Coder) {
	codec.Hash(&x.ID, c)
	codec.Enum(c, &x.Action, directory.CancelRestore+1)
}

// RestoreEnded tells group 0 how a restore has ended, for the history. It needs an operator's key.
type RestoreEnded struct {
	ID        wire.Digest // of the directory.RestoreGrant
	Cancelled bool
}

// Tag implements Op.
func (*RestoreEnded) Tag() uint8 { return 27 }

// Code implements codec.Value.
func (x *RestoreEnded) Code(c *codec.Coder) {
	codec.Hash(&x.ID, c)
	c.Bools(&x.Cancelled)
}

// PageLink commits to a page, given its SHA-256, and to all that follow it. So each page can be
// checked when it arrives. The link after the last page is zero.
func PageLink(page, next wire.Digest) wire.Digest {
	return sha256.Sum256(slices.Concat([]byte("tagma restore page\x00"), page[:], next[:]))
}

// RestorePage is rows of a machine in ascending order.
type RestorePage []RestoreRow

// RestoreRow is a row, or a part of one whose value is longer than a page.
type RestoreRow struct {
	Key, Value []byte
	Continued  bool // the value goes on in the first row of the next page
}

// Code implements codec.Value.
func (p *RestorePage) Code(c *codec.Coder) {
	codec.List(c, p, RestorePageBytes, func(r *RestoreRow, c *codec.Coder) {
		c.Bytes(&r.Key, MaxRestoreKey)
		c.Bytes(&r.Value, RestorePageBytes)
		c.Bools(&r.Continued)
	})
}

// RestoreStage is how far the last restore of a keyspace has come.
type RestoreStage uint8

// The stages of a restore.
const (
	NeverRestored RestoreStage = iota
	Clearing                   // the keyspace's rows are being deleted
	Loading
	Restored
	RestoreCancelled
	restoreStageEnd
)

// RestoreState is the last restore of a keyspace. It is a row that moves with the keyspace.
type RestoreState struct {
	ID, Plan wire.Digest // of the grant
	Stage    RestoreStage
	Pages    uint64      // that were loaded
	Link     wire.Digest // of the next page
	Spare    codec.Spare
}

// Unfinished reports whether the restore hides the keyspace.
func (s *RestoreState) Unfinished() bool { return s.Stage == Clearing || s.Stage == Loading }

// Code implements codec.Value.
func (s *RestoreState) Code(c *codec.Coder) {
	codec.Hash(&s.ID, c)
	codec.Hash(&s.Plan, c)
	codec.Enum(c, &s.Stage, restoreStageEnd)
	codec.Numbers(c, &s.Pages)
	codec.Hash(&s.Link, c)
	s.Spare.Code(c)
}

// RestoreResult is the result of a Restore.
type RestoreResult struct {
	Refusal string // empty unless the step was refused
	Served  bool   // by this group. If not, nothing was done, and the rest is zero
	Policy  uint64 // the number of the group's policy
	RestoreState
}

// Code implements codec.Value.
func (r *RestoreResult) Code(c *codec.Coder) {
	c.String(&r.Refusal, 8<<10)
	c.Bools(&r.Served)
	codec.Numbers(c, &r.Policy)
	r.RestoreState.Code(c)
}
