package exec

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/merkle"
)

// A staged restore (docs/internals/protocol/restores.md) keeps its pages in the session part of
// their keyspace. They move with it, stay with the parent in a split, and outlive its deletion.
//
//	0xf2            staging
//	0xf3 | number 8 an encoded control.RestorePage
//
// Each staging has one entry beside the due index:
//
//	4 | start of the restore's ID 8 | keyspace   it is deleted unless the policy grants that restore
//	5 | zero 8 | keyspace                        it is enlisted, so only a task of the group ends it
const (
	rowStaging    = 0xf2
	rowStagedPage = 0xf3

	rowUploading = 4
	rowEnlisted  = 5
)

// staging is one keyspace's part in a staged restore.
type staging struct {
	control.RestoreState             // Loading, or RestoreCancelled once its pages are of no more use
	enlisted             bool        // see usage.enlisted
	surplus              bool        // it is a shard that the backup lacks
	access               wire.Digest // see control.Stage
	merged               []byte      // during the switch, the key at which merge goes on

	t    *tracked
	name []byte
	hash wire.Digest
}

func (s *staging) Code(c *codec.Coder) {
	s.RestoreState.Code(c)
	c.Bools(&s.enlisted, &s.surplus)
	codec.Hash(&s.access, c)
	c.Bytes(&s.merged, maxRowKey)
}

// staging returns that of a keyspace. Its stage is NeverRestored if there is none.
func (t *tracked) staging(keyspace []byte) *staging {
	s := &staging{t: t, name: keyspace, hash: sha256.Sum256(keyspace)}
	if raw, ok := s.rows().Get([]byte{rowStaging}); ok {
		codec.MustDecode(raw, s)
	}
	return s
}

func (s *staging) rows() *scoped { return s.t.scopeOf(s.hash, partSessions) }

func stagedPageKey(number uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte{rowStagedPage}, number)
}

// uploadsOf returns the bounds of a restore's entries under rowUploading.
func uploadsOf(id wire.Digest) (from, to []byte) {
	start := int64(binary.BigEndian.Uint64(id[:]) >> 2)
	return indexKey(rowUploading, start, nil), indexKey(rowUploading, start+1, nil)
}

func (s *staging) entry() []byte {
	if s.enlisted {
		return indexKey(rowEnlisted, 0, s.name)
	}
	from, _ := uploadsOf(s.ID)
	return append(from, s.name...)
}

func (s *staging) save() { s.rows().Set([]byte{rowStaging}, codec.Encode(s)) }

// update stores what edit changes, in the index and the usage row too.
func (s *staging) update(edit func()) {
	index := s.t.scope(nil, partMachine)
	if s.Stage != control.NeverRestored {
		index.Delete(s.entry())
	}
	edit()
	index.Set(s.entry(), nil)
	s.save()
	s.t.metered(s.name).usage.enlisted = s.enlisted
	s.t.restaged = true
}

// release ends the keyspace's part in the restore, and leaves its pages to discard.
func (s *staging) release() {
	s.update(func() { s.Stage, s.enlisted = control.RestoreCancelled, false })
}

// discard deletes one page, or the staging if it has none.
func (s *staging) discard() {
	var page []byte
	s.rows().ScanKeys([]byte{rowStagedPage}, []byte{rowStagedPage + 1}, func(key []byte, _ int) bool {
		page = bytes.Clone(key)
		return false
	})
	if page != nil {
		s.release()
		s.rows().Delete(page)
		return
	}
	s.rows().Delete([]byte{rowStaging})
	s.t.scope(nil, partMachine).Delete(s.entry())
	s.t.metered(s.name).Defragment()
	s.t.restaged = true
}

// stage executes a control.Stage. It changes nothing that the keyspace's clients can see.
func (r restoreStep) stage() error {
	s, grant := r.t.staging(r.op.Keyspace), r.c.state.Policy.Staging()
	switch {
	case grant.ID != r.op.ID || !grant.Replaces(r.op.Keyspace):
		return errNotApproved
	case s.ID != grant.ID:
		if _, err := merkle.VerifyItem(grant.Plan, merkle.Item{Name: r.op.Keyspace, Digest: r.op.Link}, r.op.Proof); err != nil {
			return errNotApproved
		}
		r.t.alsoChanged = append(r.t.alsoChanged, s.name) // an earlier restore may have left it closed
		s.update(func() {
			s.RestoreState = control.RestoreState{ID: grant.ID, Plan: grant.Plan, Stage: control.Loading, Link: r.op.Link}
			s.enlisted, s.surplus, s.access = false, false, r.op.Access
		})
	case r.op.Step == control.RestoreLoad:
		if _, err := r.nextPage(s.RestoreState); err != nil {
			return err
		}
		s.rows().Set(stagedPageKey(s.Pages), r.op.Page)
		s.update(func() { s.Pages, s.Link = s.Pages+1, r.op.Link })
	}
	return nil
}

// firstStaged returns the first served keyspace that has an entry between two keys, or nil.
func (c *controlled) firstStaged(t *tracked, from, to []byte) (keyspace []byte) {
	t.scope(nil, partMachine).Scan(from, to, func(key, _ []byte) bool {
		if _, served := c.state.Serves(key[1+8:]); served {
			keyspace = bytes.Clone(key[1+8:])
		}
		return keyspace == nil
	})
	return keyspace
}

// nextEnlisted returns the first enlisted keyspace after a name, or nil.
func (c *controlled) nextEnlisted(t *tracked, after []byte) []byte {
	return c.firstStaged(t, append(indexKey(rowEnlisted, 0, after), 0), []byte{rowEnlisted + 1})
}

// hasUploads reports whether the index has any entry under rowUploading.
func (x *Executor) hasUploads() bool {
	return x.Has(protocol.StagedRestores) && x.Control() != nil &&
		x.state.derived.control.firstStaged(x.track(), []byte{rowUploading}, []byte{rowUploading + 1}) != nil
}

// firstAbandoned returns a keyspace whose staging is to be discarded, or nil. The search costs
// the slot nothing, and is skipped if the slot began without uploads.
func (c *controlled) firstAbandoned() []byte {
	if !c.x.state.derived.uploads {
		return nil
	}
	t := c.x.track()
	from, to := uploadsOf(c.state.Policy.Staging().ID)
	if keyspace := c.firstStaged(t, []byte{rowUploading}, from); keyspace != nil {
		return keyspace
	}
	return c.firstStaged(t, to, []byte{rowUploading + 1})
}

// discardAbandoned takes one step in deleting the pages of restores that have ended.
func (c *controlled) discardAbandoned(t *tracked) {
	for budget := t.restoreBudget(); budget.left(); {
		keyspace := c.firstAbandoned()
		if keyspace == nil {
			return
		}
		t.staging(keyspace).discard()
	}
}

// restoreCost is what one step of a staged restore may cost: about 10,000 rows or 2 MiB.
const restoreCost = 1 << 16

// stepBudget ends a step at a cost of the slot, or at a number of replaced bytes.
type stepBudget struct {
	t        *tracked
	cost     int
	replaced uint64
}

func (t *tracked) restoreBudget() stepBudget {
	return stepBudget{t, t.cost + restoreCost, t.replaced + deleteBytes}
}

func (b stepBudget) left() bool { return b.t.cost < b.cost && b.t.replaced < b.replaced }
