package group

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// scanKeyspaces is how many keyspaces one step of a scan passes.
const scanKeyspaces = 256

// Sizer reads the usage rows, which package host keeps.
type Sizer interface {
	// KeyspaceAfter returns the first keyspace whose hash is above another, and its bytes.
	KeyspaceAfter(wire.Digest) (hash wire.Digest, bytes int64, found bool)
	// Shard describes a keyspace that can split, without its usage.
	Shard(wire.Digest) (directory.Shard, bool)
}

// Namer tells quotas what a keyspace is.
type Namer interface {
	// Identify returns a keyspace's name, and reports whether a split keeps its data in other keyspaces too.
	Identify(wire.Digest) (name []byte, redundant bool)
}

// ScanSizes takes one bounded step over the served keyspaces, and advances a cursor that starts at zero.
func (s *State) ScanSizes(e *Env, cursor *wire.Digest, visit func(position uint64, bytes int64)) (done bool) {
	for range scanKeyspaces {
		hash, bytes, found := e.Sizes.KeyspaceAfter(*cursor)
		if !found {
			return true
		}
		*cursor = hash
		position := uint64(binary.BigEndian.Uint32(hash[:]))
		if _, served := s.spans.at(position); served && hash != clusterHash && hash != dueHash {
			visit(position, min(max(bytes, 0), directory.MaxFigure))
		}
	}
	return false
}

// ScanUse is ScanSizes for a report: it also adds the keyspaces to use.
func (s *State) ScanUse(e *Env, cursor *wire.Digest, use *directory.QuotaUse, visit func(position uint64, bytes int64)) (done bool) {
	return s.ScanSizes(e, cursor, func(position uint64, bytes int64) { visit(position, s.chargeQuotas(e, use, *cursor, bytes)) })
}

// chargeQuotas returns the bytes for which a keyspace counts. Quotas need reports in mid-split too,
// and those must not count a shard twice.
func (s *State) chargeQuotas(e *Env, use *directory.QuotaUse, hash wire.Digest, bytes int64) int64 {
	if len(s.Policy.Quotas) == 0 || bytes == 0 {
		return bytes
	}
	name, redundant := e.Names.Identify(hash)
	if redundant {
		return 0
	}
	use.Add(s.Policy.Quotas, name, bytes)
	return bytes
}

// survey is a group's work on its next report. Bytes are replicated, so a scan counts them
// exactly. Load is not, because reads are not ordered: a quorum of members states it first.
type survey struct {
	epoch  uint64
	stated []testimony // in that epoch, at most one for each member

	scanning bool
	cursor   wire.Digest
	traffic  control.Traffic      // agreed, while scanning
	next     directory.LoadReport // its Basis is also that of the statements
}

type testimony struct {
	author  auth.PublicKey
	time    int64 // running time
	traffic control.Traffic
}

func (x *survey) Code(c *codec.Coder) {
	codec.Numbers(c, &x.epoch)
	codec.List(c, &x.stated, quorum.MaxN, func(t *testimony, c *codec.Coder) {
		codec.Hash(&t.author, c)
		codec.Numbers(c, &t.time)
		t.traffic.Code(c)
	})
	c.Bools(&x.scanning)
	codec.Hash(&x.cursor, c)
	x.traffic.Code(c)
	x.next.Code(c)
}

// Measures reports whether the protocol in force has reports.
func (s *State) Measures() bool { return s.has(protocol.Balancing) }

// Basis returns what a report must cover to be current.
func (s *State) Basis() directory.Basis {
	return directory.Basis{Served: s.Summary.Served, Task: s.Status.Task}
}

// testimonies returns the statements on load that still count and are at most so old.
func (s *State) testimonies(e *Env, age int64) []testimony {
	if s.survey.epoch != e.Epoch.Config.Epoch || s.survey.next.Basis != s.Basis() {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(s.survey.stated), func(t testimony) bool { return t.time < s.running(e)-age })
}

// Surveying tells a member whether it has recently stated its load, and whether f+1 members
// have. A correct one then wants a report, and all must state theirs.
func (s *State) Surveying(e *Env, member auth.PublicKey) (stated, called bool) {
	stated = slices.ContainsFunc(s.testimonies(e, opinionFor/2), func(t testimony) bool { return t.author == member })
	return stated, len(s.testimonies(e, opinionFor)) >= e.Epoch.Config.Size().Weak()
}

// noteTraffic takes a member's statement, and starts the scan once a quorum has made one.
func (s *State) noteTraffic(e *Env, author auth.PublicKey, st *control.Statement) {
	t := testimony{author: author, time: s.running(e)}
	if sha256.Sum256(st.Value) != st.Digest || codec.Decode(st.Value, &t.traffic) != nil {
		return
	}
	t.traffic.Spare = ""
	stated := append(slices.DeleteFunc(s.testimonies(e, opinionFor), func(old testimony) bool { return old.author == author }), t)
	s.survey = survey{epoch: e.Epoch.Config.Epoch, stated: stated, next: directory.LoadReport{Number: st.Number, Basis: s.Basis()}}
	if size := e.Epoch.Config.Size(); len(stated) >= size.Quorum() {
		s.survey.stated, s.survey.scanning, s.survey.traffic = nil, true, agreeOnTraffic(stated, size.Weak())
	}
	s.saveSurvey(e)
}

func (s *State) saveSurvey(e *Env) {
	e.Control.Set([]byte{rowSurvey}, codec.Encode(&s.survey))
	s.slot.Touched = true
}

// agreeOnTraffic takes the (f+1)-th highest of each figure. Among 2f+1 statements, it lies
// between those of two correct members [I18].
func agreeOnTraffic(stated []testimony, weak int) (agreed control.Traffic) {
	vouched := func(figure func(*control.Traffic) int64) int64 {
		figures := make([]int64, len(stated))
		for i := range stated {
			figures[i] = figure(&stated[i].traffic)
		}
		slices.Sort(figures)
		return figures[len(figures)-weak]
	}
	agreed.Total = vouched(func(t *control.Traffic) int64 { return t.Total })
	var positions []uint64
	for _, t := range stated {
		for _, k := range t.traffic.Busiest {
			positions = append(positions, k.Position)
		}
	}
	slices.Sort(positions)
	var loads []control.KeyspaceLoad
	for _, position := range slices.Compact(positions) {
		if load := vouched(func(t *control.Traffic) int64 { return loadAt(t, position) }); load > 0 {
			loads = append(loads, control.KeyspaceLoad{Position: position, Load: load})
		}
	}
	agreed.Busiest = control.Busiest(loads, control.MaxBusiest)
	return agreed
}

func loadAt(t *control.Traffic, position uint64) int64 {
	at, found := slices.BinarySearchFunc(t.Busiest, position, func(k control.KeyspaceLoad, p uint64) int { return cmp.Compare(k.Position, p) })
	if !found {
		return 0
	}
	return t.Busiest[at].Load
}

// advanceSurvey does one slot's work on the scan. A move or a task voids it.
func (s *State) advanceSurvey(e *Env) {
	x := &s.survey
	if !x.scanning {
		return
	}
	previous := uint64(binary.BigEndian.Uint32(x.cursor[:]))
	visit := func(position uint64, bytes int64) {
		u := directory.Usage{Bytes: bytes}
		if position != previous { // keyspaces at one position share a figure
			u.Load = loadAt(&x.traffic, position)
		}
		if previous = position; u != (directory.Usage{}) {
			x.next.Add(position, u)
			if shard, ok := e.Sizes.Shard(x.cursor); ok {
				shard.Usage = u
				x.next.AddShard(shard)
			}
		}
	}
	if x.next.Basis != s.Basis() {
		*x = survey{}
	} else if s.ScanUse(e, &x.cursor, &x.next.Quotas, visit) {
		x.next.Finish(x.traffic.Total)
		x.next.Follow(&s.Report)
		s.Report, *x = x.next, survey{}
		e.Control.Set([]byte{rowReport}, codec.Encode(&s.Report))
	}
	s.saveSurvey(e)
}
