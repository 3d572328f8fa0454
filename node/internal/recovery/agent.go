package recovery

import (
	"context"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/server/multihost"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node/internal/datadir"
)

// AgentOptions describe the node of an Agent.
type AgentOptions struct {
	Dir     string
	Genesis *client.Genesis
	Machine machine.Machine
	Log     *slog.Logger
	FS      storage.FS // tells the free space
	Memory  memory.Budget
	// InRound has the node's next round call do, if the node still runs. It may block.
	InRound func(do func(*multihost.Node))
}

// Agent is the multihost.Recoverer of a running node. It runs each donor and each builder
// on a goroutine, in the directory recovery/GROUP. The node's loop lock guards it.
type Agent struct {
	o         AgentOptions
	groups    map[uint64]*assignment
	leaving   map[uint64]<-chan struct{} // closed once a dropped group's files are gone
	builds    uint64                     // started so far
	preparing chan struct{}              // has a token for each donor that copies its store
	running   sync.WaitGroup
}

// assignment is the agent's work for one group. Each task may be nil.
type assignment struct{ donor, builder *task }

type task struct {
	inbox   chan delivery
	outbox  outbox
	stop    context.CancelFunc
	stopped <-chan struct{}
	done    chan struct{}

	received uint                     // calls of receive
	progress atomic.Pointer[progress] // of a builder; nil at first
}

type progress struct {
	bytes   uint64
	awaited []int
}

// delivery is a packet with its sender or recipient. A survivor that has sent one is named by its ID.
type delivery struct {
	survivor int
	member   placement.Node
	packet   control.Packet
}

const (
	inboxPackets = 128 // more are dropped, and asked for again
	maxPreparing = 2
)

// NewAgent returns an agent that knows the files of the node's earlier runs.
func NewAgent(o AgentOptions) *Agent {
	a := &Agent{o: o, groups: map[uint64]*assignment{}, leaving: map[uint64]<-chan struct{}{}, preparing: make(chan struct{}, maxPreparing)}
	entries, _ := os.ReadDir(filepath.Join(o.Dir, datadir.RecoveryDir)) // what it misses only wastes space
	for _, e := range entries {
		if id, err := strconv.ParseUint(e.Name(), 10, 64); err == nil {
			a.groups[id] = &assignment{}
		}
	}
	return a
}

func (a *Agent) dir(group uint64) string {
	return filepath.Join(a.o.Dir, datadir.RecoveryDir, strconv.FormatUint(group, 10))
}

func (a *Agent) assignment(group uint64) *assignment {
	if a.groups[group] == nil {
		a.groups[group] = &assignment{}
	}
	return a.groups[group]
}

// start stops earlier tasks, which may be nil, and runs another once they have let go of the group's files.
func (a *Agent) start(group uint64, run func(context.Context, *task), earlier ...*task) *task {
	ctx, stop := context.WithCancel(context.Background())
	t := &task{inbox: make(chan delivery, inboxPackets), outbox: outbox{inRound: a.o.InRound}, stop: stop, stopped: ctx.Done(), done: make(chan struct{})}
	var after []<-chan struct{}
	if gone := a.leaving[group]; gone != nil {
		after = append(after, gone)
	}
	for _, x := range earlier {
		if x != nil {
			x.stop()
			after = append(after, x.done)
		}
	}
	a.running.Go(func() {
		defer close(t.done)
		defer stop()
		for _, done := range after {
			<-done
		}
		run(ctx, t)
	})
	return t
}

// deliver drops the packet if the task is nil or overloaded.
func (t *task) deliver(d delivery) {
	if t != nil {
		select {
		case t.inbox <- d:
		default:
		}
	}
}

// receive returns the inbox to wait on. If that is empty, it first sends what the task has collected.
func (t *task) receive() <-chan delivery {
	t.received++
	if len(t.inbox) == 0 || t.received%inboxPackets == 0 { // a peer may keep it filled
		t.outbox.flush()
	}
	return t.inbox
}

func (t *task) over() bool {
	select {
	case <-t.stopped:
		return true
	default:
		return false
	}
}

// Build implements multihost.Recoverer.
func (a *Agent) Build(s *directory.Snapshot, group uint64) {
	a.builds++
	x, b := a.assignment(group), &building{agent: a, directory: s, old: s.Group(group), number: a.builds}
	x.builder = a.start(group, b.run, x.builder)
}

// Answered implements multihost.Recoverer.
func (a *Agent) Answered(survivor int, p control.Packet) {
	if x := a.groups[p.Group]; x != nil {
		x.builder.deliver(delivery{survivor: survivor, packet: p})
	}
}

// Asked implements multihost.Recoverer.
func (a *Agent) Asked(g *directory.Group, member placement.Node, p control.Packet) {
	x := a.assignment(g.ID)
	if x.donor == nil || x.donor.over() {
		x.donor = a.start(g.ID, (&donation{agent: a, old: g}).run, x.donor)
	}
	x.donor.deliver(delivery{member: member, packet: p})
}

// Progress implements multihost.Recoverer.
func (a *Agent) Progress(group uint64) (bytes uint64, awaited []int) {
	if x := a.groups[group]; x != nil && x.builder != nil {
		if p := x.builder.progress.Load(); p != nil {
			return p.bytes, p.awaited
		}
	}
	return 0, nil
}

// Stop implements multihost.Recoverer.
func (a *Agent) Stop(group uint64) {
	if x := a.groups[group]; x != nil && x.builder != nil {
		x.builder.stop()
	}
}

// Groups implements multihost.Recoverer.
func (a *Agent) Groups() []uint64 { return slices.Collect(maps.Keys(a.groups)) }

// Drop implements multihost.Recoverer.
func (a *Agent) Drop(group uint64) {
	x := a.assignment(group)
	delete(a.groups, group)
	a.leaving[group] = a.start(group, func(context.Context, *task) {
		if err := asowner.RemoveAll(a.dir(group)); err != nil {
			a.o.Log.Warn("cannot delete the working copies of a recovery", "group", group, "error", err)
		}
	}, x.donor, x.builder).done
}

// Close stops all work and waits for it. InRound must have stopped blocking.
func (a *Agent) Close() {
	for _, x := range a.groups {
		for _, t := range []*task{x.donor, x.builder} {
			if t != nil {
				t.stop()
			}
		}
	}
	a.running.Wait()
}
