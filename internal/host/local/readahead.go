package local

import (
	"bytes"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/host/exec"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/changes"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/keyscan"
)

// A call may be refused or take another branch, so its hints may be wasted. These bound them for one batch
// or one round of reads: one client's to about 60 ms of a disk that takes 1 ms, and all to four times that.
const (
	maxClientHints = 1024
	maxHints       = 4 * maxClientHints
)

// ReadAhead warms the caches for the calls that are about to run, while the disk is slow.
type ReadAhead struct {
	x      *exec.Executor
	hinter keyscan.Hinter // nil if the machine does not know its lookups
}

// NewReadAhead returns that of an Executor. It does nothing unless the source, which may be nil, is a keyscan.Hinter.
func NewReadAhead(x *exec.Executor, source changes.Source) ReadAhead {
	hinter, _ := source.(keyscan.Hinter)
	return ReadAhead{x, hinter}
}

// Caches is the part of an engine.Engine that changes no row.
type Caches interface {
	ReadsAreSlow() bool
	ReadAhead([]engine.Hint)
}

// hintList collects the lookups of the calls that are about to run; see engine.Engine.ReadAhead.
type hintList struct {
	ReadAhead
	hints    []engine.Hint          // at most maxHints
	byClient map[auth.PublicKey]int // how many of them
}

func (l *hintList) add(client auth.PublicKey, keyspace, op []byte) {
	room := min(maxClientHints-l.byClient[client], maxHints-len(l.hints))
	if room == 0 || bytes.Equal(keyspace, pbft.ClusterKeyspace) || l.x.FenceRead(client, keyspace) != control.Allowed {
		return
	}
	scope, hints := exec.MachinePrefix(keyspace), l.hinter.Hints(nil, op)
	for _, h := range hints[:min(len(hints), room)] {
		l.hints = append(l.hints, engine.Hint{Scope: scope, Hint: h})
		l.byClient[client]++
	}
}

// gains reports whether calls gain by running together, because the disk is slow and their lookups are known.
func (a ReadAhead) gains(c Caches) bool { return a.hinter != nil && c.ReadsAreSlow() }

func (a ReadAhead) warm(c Caches, collect func(*hintList)) {
	if a.gains(c) {
		l := hintList{ReadAhead: a, byClient: map[auth.PublicKey]int{}}
		collect(&l)
		c.ReadAhead(l.hints)
	}
}

// Batch precedes the execution of some requests.
func (a ReadAhead) Batch(c Caches, requests []*message.Request) {
	a.warm(c, func(l *hintList) {
		for _, q := range requests {
			q.Each(func(op []byte) { l.add(q.Client, q.Keyspace, op) })
		}
	})
}

// Reads precedes some unordered reads.
func (a ReadAhead) Reads(c Caches, reads []pbft.Reading) {
	a.warm(c, func(l *hintList) {
		for _, d := range reads {
			for _, op := range d.Read.Ops {
				l.add(d.Client, d.Read.Keyspace, op)
			}
		}
	})
}

// Lookups counts those of a read that are worth making ahead now, and reports whether each operation has some.
func (a ReadAhead) Lookups(c Caches, q *message.Read) (count int, complete bool) {
	if !a.gains(c) {
		return 0, false
	}
	complete = true
	for _, op := range q.Ops {
		n := len(a.hinter.Hints(nil, op))
		count, complete = count+n, complete && n > 0
	}
	return count, complete
}
