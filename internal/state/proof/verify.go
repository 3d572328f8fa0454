package proof

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"slices"
	"sort"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/merkle"
	"github.com/tagma-db/tagma/internal/state/packed"
	"github.com/tagma-db/tagma/machine"
)

// Errors of Verify. A correct replica can cause only ErrEpoch.
var (
	ErrEpoch      = errors.New("the checkpoint is from another epoch")
	ErrNotOwner   = errors.New("the group did not serve the keyspace at the checkpoint")
	ErrRows       = errors.New("the rows do not match the certified state root")
	ErrIncomplete = errors.New("the proof lacks a row or value that the read needs")
)

// Read is the outcome of a verified read.
type Read struct {
	Result  []byte
	Version uint64 // of the keyspace
	Time    int64  // certified time of the checkpoint

	MachineVersion int // under which the read ran
}

// Verify repeats a query on the proven rows. owner is the newest known epoch of the
// keyspace's owner. Only it and the one before count, so long-retired keys prove nothing.
func (p *Proof) Verify(owner *message.Config, v auth.Verifier, m machine.Reader, q *control.Query) (Read, error) {
	if epoch := p.Certificate.Epoch; epoch != owner.Epoch && (owner.Before == nil || epoch != owner.Before.Epoch) {
		return Read{}, ErrEpoch
	}
	stable, err := p.Certificate.Verify(owner, v)
	if err != nil {
		return Read{}, err
	}
	if !p.serves(q.Keyspace) {
		return Read{}, ErrNotOwner
	}
	state, ok := p.open(stable.Root, prefixOf(q.Keyspace))
	if !ok {
		return Read{}, ErrRows
	}
	under := versionsOf(p.Certificate.Record)
	result, version, err := run(m, state, q, under)
	return Read{result, version, stable.Time, under.machine}, err
}

func (p *Proof) serves(keyspace []byte) bool {
	return p.Served.Digest() == p.Certificate.Summary().Served && p.Served.Has(directory.Position(keyspace))
}

// dataRoot checks the roots and returns that of a partition. A partition is empty if
// adjacent items, or an item and an end of the list, enclose its name.
func (p *Proof) dataRoot(state wire.Digest, name []byte) (root wire.Digest, ok bool) {
	below, err := merkle.VerifyItem(state, p.Changes.Item, p.Changes.Path)
	if err != nil || below != changesItem {
		return root, false
	}
	above := merkle.ListLength(p.Changes.Path)
	for _, r := range p.Partitions {
		at, err := merkle.VerifyItem(state, r.Item, r.Path)
		switch order := bytes.Compare(r.Name, name); {
		case err != nil || at < firstPartition:
			return root, false
		case order == 0:
			return r.Digest, true
		case order < 0:
			below = at
		default:
			above = at
		}
	}
	return merkle.New().Root(), above == below+1
}

func (p *Proof) open(root wire.Digest, prefix []byte) (*provenState, bool) {
	dataRoot, ok := p.dataRoot(root, partitionName(prefix))
	if !ok {
		return nil, false
	}
	state := &provenState{spans: p.Spans, values: map[wire.Digest][]byte{}}
	for i, s := range p.Spans {
		var data []merkle.Row
		changes, ok := s.open(p.Changes.Digest, prefix, s.Changes)
		if ok && (len(changes) == 0 || !s.single()) {
			data, ok = s.open(dataRoot, prefix, s.Data)
		}
		if !ok || bytes.Compare(s.Lo, s.Hi) >= 0 || i > 0 && bytes.Compare(p.Spans[i-1].Hi, s.Lo) >= 0 {
			return nil, false
		}
		state.rows = append(state.rows, overlay(changes, data)...)
	}
	for _, value := range p.Values {
		state.values[sha256.Sum256(value)] = value
	}
	return state, true
}

// open returns all rows that one tree has in the span.
func (s *Span) open(root wire.Digest, prefix []byte, pieces [][]byte) ([]merkle.Row, bool) {
	rows, complete, err := merkle.Verify(root, slices.Concat(prefix, s.Lo), slices.Concat(prefix, s.Hi), bytes.Join(pieces, prefix))
	for i := range rows {
		rows[i].Key = rows[i].Key[len(prefix):]
	}
	return rows, err == nil && complete
}

// overlay applies the changes since the last boundary to the rows at that boundary.
func overlay(changes, data []merkle.Row) []merkle.Row {
	rows := slices.Concat(changes, data)
	slices.SortStableFunc(rows, func(a, b merkle.Row) int { return bytes.Compare(a.Key, b.Key) })
	rows = slices.CompactFunc(rows, func(a, b merkle.Row) bool { return bytes.Equal(a.Key, b.Key) })
	return slices.DeleteFunc(rows, func(r merkle.Row) bool { return r.Length == packed.Deleted })
}

// provenState is the source of a verifier.
type provenState struct {
	spans  []Span       // ascending
	rows   []merkle.Row // all within the spans, ascending
	values map[wire.Digest][]byte
}

// require voids the read unless one span covers [lo, hi).
func (s *provenState) require(lo, hi []byte) {
	i := sort.Search(len(s.spans), func(i int) bool { return bytes.Compare(s.spans[i].Hi, hi) >= 0 })
	if i == len(s.spans) || bytes.Compare(s.spans[i].Lo, lo) > 0 {
		panic(ErrIncomplete)
	}
}

func (s *provenState) search(key []byte) int {
	return sort.Search(len(s.rows), func(i int) bool { return bytes.Compare(s.rows[i].Key, key) >= 0 })
}

func (s *provenState) scan(lo, hi []byte, back bool, yield visitor) {
	rows := s.rows[s.search(lo):s.search(hi)]
	for i, row := range rows {
		if back {
			row = rows[len(rows)-1-i]
			s.require(row.Key, hi)
		} else {
			s.require(lo, successor(row.Key))
		}
		if !yield(row.Key, func() []byte { return s.value(row.Value) }) {
			return
		}
	}
	s.require(lo, hi)
}

func (s *provenState) value(digest wire.Digest) []byte {
	value, ok := s.values[digest]
	if !ok {
		panic(ErrIncomplete)
	}
	return value
}
