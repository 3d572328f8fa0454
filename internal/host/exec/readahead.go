package exec

import (
	"bytes"
	"iter"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/keyscan"
)

// A call may be refused or take another branch, so its hints may be wasted. These bound them for one batch
// or one round of reads: one client's to about 60 ms of a disk that takes 1 ms, and all to four times that.
const (
	maxClientHints = 1024
	maxHints       = 4 * maxClientHints
)

// hintList collects the lookups of the calls that are about to run; see engine.Engine.ReadAhead.
type hintList struct {
	x        *Executor
	hints    []engine.Hint          // at most maxHints
	byClient map[auth.PublicKey]int // how many of them
}

func (l *hintList) add(client auth.PublicKey, keyspace, op []byte) {
	room := min(maxClientHints-l.byClient[client], maxHints-len(l.hints))
	if room == 0 || bytes.Equal(keyspace, pbft.ClusterKeyspace) || l.x.FenceRead(client, keyspace) != control.Allowed {
		return
	}
	scope, hints := MachinePrefix(keyspace), l.x.Hinter.Hints(nil, op)
	for _, h := range hints[:min(len(hints), room)] {
		l.hints = append(l.hints, engine.Hint{Scope: scope, Hint: h})
		l.byClient[client]++
	}
}

// readsAhead reports whether calls gain by running together, because the disk is slow and their lookups are known.
func (x *Executor) readsAhead() bool { return x.Hinter != nil && x.state.Rows.ReadsAreSlow() }

func (x *Executor) readAhead(collect func(*hintList)) {
	if x.readsAhead() {
		l := hintList{x: x, byClient: map[auth.PublicKey]int{}}
		collect(&l)
		x.state.Rows.ReadAhead(l.hints)
	}
}

func (x *Executor) readAheadOfBatch(requests []*message.Request) {
	x.readAhead(func(l *hintList) {
		for _, q := range requests {
			q.Each(func(op []byte) { l.add(q.Client, q.Keyspace, op) })
		}
	})
}

// LookupsAhead counts the lookups of a read that are worth making ahead now, and reports whether each operation has some.
func (x *Executor) LookupsAhead(q *message.Read) (count int, complete bool) {
	if !x.readsAhead() {
		return 0, false
	}
	complete = true
	for _, op := range q.Ops {
		n := len(x.Hinter.Hints(nil, op))
		count, complete = count+n, complete && n > 0
	}
	return count, complete
}

// ReadAheadOf warms the caches for some unordered reads.
func (x *Executor) ReadAheadOf(reads []pbft.Reading) {
	x.readAhead(func(l *hintList) {
		for _, d := range reads {
			for _, op := range d.Read.Ops {
				l.add(d.Client, d.Read.Keyspace, op)
			}
		}
	})
}

// ReadAhead implements keyscan.ReadAheader.
func (s *scoped) ReadAhead(hints iter.Seq[keyscan.Hint]) {
	if !s.store.ReadsAreSlow() {
		return
	}
	var list []engine.Hint
	for h := range hints {
		list = append(list, engine.Hint{Scope: s.prefix, Hint: h})
	}
	s.store.ReadAhead(list)
}
