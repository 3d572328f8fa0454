package proof

import (
	"bytes"
	"slices"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/merkle"
	"github.com/tagma-db/tagma/machine"
)

const (
	rowBytes = 48      // that a row adds to a proof besides its key and value
	maxWork  = 8 << 20 // bytes of tree nodes hashed for one proof
)

// Recording is what one read has visited at a checkpoint.
type Recording struct {
	prover engine.Prover
	prefix []byte
	proof  Proof // its spans are neither merged nor proven yet
	status control.ProofStatus
	loaded map[string][]byte // proof.Values by key

	scans, rows, size int
}

// Record runs a query on a checkpoint at which the group served the given ranges. The
// certificate needs only its Epoch and Stable.
func Record(m machine.Reader, v *engine.Version, x directory.Certificate, served directory.Ranges, q *control.Query) *Recording {
	x.Record = v.Head().Record
	r := &Recording{prover: engine.Prover{Version: v}, prefix: prefixOf(q.Keyspace), proof: Proof{Certificate: x, Served: served}, loaded: map[string][]byte{}}
	if !r.proof.serves(q.Keyspace) {
		r.status = control.ProofNoCheckpoint
	} else if _, _, err := run(m, r, q, versionsOf(x.Record)); err != nil {
		if r.status, _ = err.(control.ProofStatus); r.status == control.Proven {
			r.status = control.ProofUnsupported
		}
	}
	return r
}

// Cost returns the bytes that were read and hashed so far.
func (r *Recording) Cost() int { return r.size + r.scans<<10 + r.prover.Work }

func (r *Recording) charge(size int) {
	if r.size += size; r.size > control.MaxProof || r.scans > maxScans || r.rows > maxRows {
		panic(control.ProofTooLarge)
	}
}

func (r *Recording) scan(lo, hi []byte, back bool, yield visitor) {
	r.scans++
	r.charge(len(lo) + len(hi))
	visited := Span{Lo: lo, Hi: hi}
	r.prover.Version.Scan(slices.Concat(r.prefix, lo), slices.Concat(r.prefix, hi), back, func(full []byte, exists bool) bool {
		key := bytes.Clone(full[len(r.prefix):])
		r.rows++
		r.charge(rowBytes + len(key))
		switch {
		case !exists || yield(key, func() []byte { return r.value(key) }):
			return true
		case back:
			visited.Lo = key
		default:
			visited.Hi = successor(key)
		}
		return false
	})
	r.proof.Spans = append(r.proof.Spans, visited)
}

func (r *Recording) value(key []byte) []byte {
	value, ok := r.loaded[string(key)]
	if !ok {
		if value, ok = r.prover.Version.Get(slices.Concat(r.prefix, key)); !ok {
			panic(control.ProofNoCheckpoint)
		}
		r.loaded[string(key)], r.proof.Values = value, append(r.proof.Values, value)
	}
	r.charge(len(value))
	return value
}

// Prove returns the answer to the query. It does all the hashing, and does not call the machine.
func (r *Recording) Prove() *control.Proof {
	if r.status != control.Proven {
		return &control.Proof{Status: r.status}
	}
	r.proveRoots()
	r.proof.Spans = mergeSpans(r.proof.Spans)
	for i := range r.proof.Spans {
		if r.proveSpan(&r.proof.Spans[i]); r.prover.Work > maxWork {
			return &control.Proof{Status: control.ProofTooLarge}
		}
	}
	if body := codec.Encode(&r.proof); len(body) <= control.MaxProof {
		return &control.Proof{Body: body}
	}
	return &control.Proof{Status: control.ProofTooLarge}
}

func (r *Recording) proveRoots() {
	p, items := &r.proof, r.prover.Items()
	root := func(i int) Root { return Root{items[i], r.prover.Path(i)} }
	p.Certificate.Path, p.Changes = r.prover.Path(recordItem), root(changesItem)
	at, found := slices.BinarySearchFunc(items[firstPartition:], partitionName(r.prefix), func(x merkle.Item, name []byte) int { return bytes.Compare(x.Name, name) })
	if at += firstPartition; !found && at > firstPartition {
		p.Partitions = append(p.Partitions, root(at-1))
	}
	if at < len(items) {
		p.Partitions = append(p.Partitions, root(at))
	}
}

func (r *Recording) proveSpan(s *Span) {
	lo, hi := slices.Concat(r.prefix, s.Lo), slices.Concat(r.prefix, s.Hi)
	if s.Changes = bytes.Split(r.prover.Interval(engine.ChangesTree, lo, hi), r.prefix); s.single() {
		if changed, _ := s.open(r.proof.Changes.Digest, r.prefix, s.Changes); len(changed) > 0 {
			return
		}
	}
	s.Data = bytes.Split(r.prover.Interval(engine.PartitionOf(lo), lo, hi), r.prefix)
}

// mergeSpans joins spans that overlap or touch.
func mergeSpans(spans []Span) (merged []Span) {
	slices.SortFunc(spans, func(a, b Span) int { return bytes.Compare(a.Lo, b.Lo) })
	for _, s := range spans {
		if last := len(merged) - 1; last < 0 || bytes.Compare(merged[last].Hi, s.Lo) < 0 {
			merged = append(merged, s)
		} else if bytes.Compare(merged[last].Hi, s.Hi) < 0 {
			merged[last].Hi = s.Hi
		}
	}
	return merged
}
