package mix

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/lab/apps"
	"github.com/tagma-db/tagma/internal/lab/inject"
	"github.com/tagma-db/tagma/internal/lab/model"
)

const callTimeout = apps.CallTimeout // of one operation of a client or a command

// Options describe one run.
type Options struct {
	Binary    string // absolute path of tagma
	Dir       string // absolute path of an empty directory for the clusters, the logs and operations.log
	Seed      uint64
	Entries   []string
	Time      time.Duration // in which actions and faults begin; it is extended until each has had a turn
	Patience  model.Patience
	Reached   Matrix    // by earlier runs; this one prefers the other pairs
	FleetSize int       // agents of the entry "fleet"; 0: the default
	Out       io.Writer // for results

	// FirstRelease is the absolute path of the program of examples/queue that has only version 1.
	// If it is set, the nodes start with it, and Binary is that program with version 2.
	FirstRelease string

	preset
}

func (o *Options) printf(format string, args ...any) {
	_, _ = fmt.Fprintf(o.Out, format+"\n", args...) // the exit code and the kept logs have the result too
}

// run is what lasts through all clusters of a run.
type run struct {
	Options
	*journal

	host string       // a loopback address of its own, so that nobody takes the port of a stopped node
	disk *inject.Disk // nil without FullDisk

	client    *client.Client // of the applications
	apps      *apps.Run
	gateways  int // so far
	backups   shelf
	bucket    bucket
	access    access
	moves     model.Ledger // commands, by their text in the cluster's history
	durations durations
	queueRun

	current atomic.Pointer[site]
	lying   atomic.Bool // see preset.steadyLiar
}

func newRun(o Options, operations io.Writer) *run {
	r := &run{Options: o, journal: newJournal(operations, o.Reached), host: fmt.Sprintf("127.%d.%d.1", 1+rand.IntN(254), rand.IntN(256))}
	r.apps = apps.New(harness{r}, r.applicationOptions())
	return r
}

// turn is one execution of an action or a fault, on one cluster.
type turn struct {
	*run
	site          *site
	name          string
	random        *rand.Rand
	interruptible bool
	meet          func() // waits for its companions; may be nil
}

func (r *run) turn(s *site, name string, number int) *turn {
	return &turn{run: r, site: s, name: name, random: source(r.Seed, name, strconv.Itoa(number))}
}

// as returns the turn under the name of another entry, whose work it needs.
func (t *turn) as(name string) *turn {
	other := *t
	other.name, other.meet = name, nil
	return &other
}

func (r *run) has(entry string) bool { return slices.Contains(r.Entries, entry) }

func (r *run) unique(prefix string) string { return r.apps.Unique(prefix) }

func (r *run) path(relative ...string) string {
	return filepath.Join(r.Dir, filepath.Join(relative...))
}

// Run makes one run. An error means that it could not be completed, for another reason than a violation.
func Run(ctx context.Context, o Options) (Report, error) {
	file, err := os.Create(filepath.Join(o.Dir, "operations.log"))
	if err != nil {
		return Report{}, err
	}
	if slices.Contains(o.Entries, entryMachineUpgrade) { // the faults go on until workers use the new version
		o.required = map[string]int{eventSwitched: 1}
		if slices.Contains(o.Entries, entryProducers) && slices.Contains(o.Entries, entryWorkers) {
			o.required[eventReleased] = 3
		}
	}
	r := newRun(o, file)
	r.log.Printf("seed %d, entries %s", o.Seed, strings.Join(o.Entries, ","))
	err = r.execute(ctx)
	if _, violated := errors.AsType[*model.Violation](err); violated {
		r.note("end", err)
		err = nil
	}
	if r.disk != nil {
		err = errors.Join(err, removeReserves(r.Dir), r.disk.Unmount(true))
	}
	return r.report, errors.Join(cmp.Or(ctx.Err(), err), file.Close(), removeReserves(r.Dir))
}

func (r *run) execute(ctx context.Context) error {
	if err := r.openBucket(); err != nil {
		return err
	}
	defer r.bucket.Close()
	s, err := r.firstSite(ctx)
	if err != nil {
		return err
	}
	defer func() { s.close() }()
	defer r.closeClients()
	if r.has(entryAgent) {
		serving, stop := context.WithCancel(ctx)
		defer stop()
		if err := r.moveKeyToAgent(serving, s); err != nil {
			return err
		}
	}
	if err := r.turn(s, "setup", 0).populate(ctx); err != nil {
		return err
	}
	callers := r.startApplications(ctx)
	defer callers.stop()
	cards := newDealer(r.Seed, slices.Concat(r.selected(action), r.selected(fault)), r.missing)
	for left := r.Time; ; {
		began := time.Now()
		rebuild := r.disturb(ctx, s, left, cards)
		if rebuild == nil {
			break
		}
		left = max(left-time.Since(began), r.Time/4) // the new cluster is disturbed too
		next, err := rebuild.carryOut(ctx)
		if err != nil {
			return err
		}
		s = next
	}
	err = r.turn(s, "end", 0).finish(ctx, callers)
	if r.note("audit", s.compareAuditLogs()); err == nil && r.rehearsal {
		err = r.turn(s, "rehearsal", 0).rehearse(ctx)
	}
	return err
}

// disturb deals actions and faults for some time, or until an operator gives the cluster up.
func (r *run) disturb(ctx context.Context, s *site, d time.Duration, from *dealer) *rebuild {
	ctx, s.giveUp = context.WithCancelCause(ctx)
	defer s.giveUp(nil)
	var turns sync.WaitGroup
	short := &shortfall{run: r}
	for end := time.Now().Add(d); async.Sleep(ctx, rand.N(time.Second/2)) && (time.Now().Before(end) || !from.dealt() || short.worthWaiting()); {
		hand := from.deal([]list{action, fault}[rand.IntN(2)])
		together := newBarrier(len(hand))
		for _, c := range hand {
			t := r.turn(s, c.name, c.turns)
			t.interruptible, t.meet = r.has(entryInterrupt), sync.OnceFunc(func() { together.arrive(ctx) })
			turns.Go(func() {
				began := time.Now()
				r.note(c.name, c.do(t, ctx))
				from.putBack(c, time.Since(began))
				t.meet() // in case it has failed before its start
			})
		}
	}
	turns.Wait()
	if r.printCounts(); ctx.Err() == nil && !r.violated() {
		r.note("preset", short.lacking())
	}
	next, _ := errors.AsType[*rebuild](context.Cause(ctx))
	return next
}

// start waits for the turn's companions, and marks its entry as under way until the result is called.
func (t *turn) start() (end func()) {
	if t.meet != nil {
		t.meet()
	}
	defer t.wakeApplications(t.name)
	return t.begin(t.name)
}

// linger lets a state last for a few seconds, during which the turn's entry counts as under way.
func (t *turn) linger(ctx context.Context) {
	defer t.start()()
	async.Sleep(ctx, time.Duration(1000+t.random.IntN(3000))*time.Millisecond)
}
