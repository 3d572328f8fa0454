package conn

import (
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/route"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

const (
	routesFile     = "routes"    // the last few signed answers to which group stores a keyspace, with the addresses of that group's nodes
	operatorsFile  = "operators" // the signed policy in which the operators, or the number of them who must sign, last changed
	maxSavedRoutes = 8
	maxRoutesBytes = 16 << 20
)

// savedRoutes is the content of the routes file, oldest first.
type savedRoutes []control.Route

func (s *savedRoutes) Code(c *codec.Coder) { codec.List(c, s, maxSavedRoutes, (*control.Route).Code) }

// routeCache keeps epochs and routes in the client directory, because in time no node of
// the genesis may be left to ask. Everything in it is verified again when it is read, and
// a file that cannot be read or written only costs the next client a lookup.
type routeCache struct {
	dir    string // empty: nothing is kept
	epochs int    // closings in the epochs file, or on their way there
	routes savedRoutes
	policy *directory.Policy // has the operators that the next client would trust; nil if that is unknown

	epochsFile, routesFile lateWrite
	epochsLost             atomic.Bool // the last write of the epochs file has failed
	writing                sync.WaitGroup
}

// lateWrite replaces one file in the background, so that a slow disk holds up no call when members change or a keyspace moves.
type lateWrite struct {
	next atomic.Pointer[func()] // nil unless a write has yet to begin
	file sync.Mutex             // held while the file is replaced
}

// start has write called soon, in place of an earlier one that has not begun.
func (w *lateWrite) start(running *sync.WaitGroup, write func()) {
	if w.next.Swap(&write) == nil {
		running.Go(w.finish)
	}
}

// finish returns when the writes that were started so far have ended.
func (w *lateWrite) finish() {
	w.file.Lock()
	defer w.file.Unlock()
	if write := w.next.Swap(nil); write != nil {
		(*write)()
	}
}

func (s *routeCache) load(dir string, t *route.Table) {
	if s.dir, s.epochs = dir, len(t.Group(0).Chain); dir == "" {
		return
	}
	var saved savedRoutes
	if raw, err := files.ReadBounded(filepath.Join(dir, routesFile), maxRoutesBytes); err == nil && codec.Decode(raw, &saved) == nil {
		s.routes = slices.DeleteFunc(saved, func(r control.Route) bool { return t.Load(&r) != nil })
	}
	var policy control.Route
	if raw, err := files.ReadBounded(filepath.Join(dir, operatorsFile), maxRoutesBytes); err == nil && codec.Decode(raw, &policy) == nil {
		_ = t.Load(&policy) // it may be of a cluster that the client has left
	}
	s.policy = t.Policy()
}

// saveOperators records the newest known policy if its operators differ from the recorded
// ones, and if the verified answer has that policy. A write that fails is repeated with the next answer.
func (s *routeCache) saveOperators(newest *directory.Policy, answer *control.Route) {
	if s.dir == "" || s.policy != nil && s.policy.Threshold == newest.Threshold && slices.Equal(s.policy.Operators, newest.Operators) {
		return
	}
	if directory.ProvenPolicyNumber(answer.Rows) != newest.Number {
		return
	}
	rows := slices.DeleteFunc(slices.Clone(answer.Rows), func(p directory.Proof) bool { return !p.IsAboutPolicy() })
	raw := codec.Encode(&control.Route{Certificate: answer.Certificate, Rows: rows})
	if files.ReplaceFile(filepath.Join(s.dir, operatorsFile), raw, 0o600) == nil {
		s.policy = newest
	}
}

// succeed moves the directory to a successor cluster. If it cannot, it stays the old
// cluster's, and the next client that opens it follows again.
func (s *routeCache) succeed(from *files.Genesis, to files.Lineage) {
	s.writing.Wait()
	s.epochs, s.routes, s.policy = 0, nil, nil
	s.epochsLost.Store(false)
	if s.dir != "" && files.Succeed(s.dir, from, to) != nil {
		s.dir = ""
	}
}

func (s *routeCache) saveEpochs(chain []*message.Closing) {
	if dir := s.dir; dir != "" && (len(chain) > s.epochs || s.epochsLost.Load()) {
		s.epochs = len(chain)
		s.epochsFile.start(&s.writing, func() { s.epochsLost.Store(files.WriteEpochs(dir, chain) != nil) })
	}
}

// awaitEpochs waits for the epochs file, and reports whether it has all that saveEpochs was given. It needs no lock.
func (s *routeCache) awaitEpochs() bool {
	s.epochsFile.finish()
	return !s.epochsLost.Load()
}

func (s *routeCache) saveRoute(r *control.Route) {
	if s.dir == "" {
		return
	}
	rows := slices.DeleteFunc(slices.Clone(r.Rows), func(p directory.Proof) bool { return p.IsAboutPolicy() })
	s.routes = append(s.routes[max(0, len(s.routes)+1-maxSavedRoutes):], control.Route{Certificate: r.Certificate, Rows: rows})
	path, raw := filepath.Join(s.dir, routesFile), codec.Encode(&s.routes)
	s.routesFile.start(&s.writing, func() { _ = files.ReplaceFile(path, raw, 0o600) })
}
