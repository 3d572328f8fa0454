package wholesystem

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/lab/apps"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/internal/test/bubble"
	"github.com/tagma-db/tagma/internal/test/testcluster"
)

// patience is how long after the last fault everything must work again.
const patience = 90 * time.Second

// caller is one caller of an application.
type caller struct {
	apps.Application
	step apps.Step
}

// run is the state of one seed.
type run struct {
	plan
	t       *testing.T
	dir     string // of the history and the logs
	history *slog.Logger

	cluster *cluster
	client  *client.Client // the applications share it
	apps    *apps.Run

	mu      sync.Mutex
	clients []*client.Client // all that it has opened

	fail context.CancelCauseFunc // ends the run; the first cause is the verdict

	worked, failed atomic.Int64 // steps
}

// errPassed ends a run in which nothing was violated.
var errPassed = errors.New("the run has passed")

// execute runs a plan, writes its history and logs to dir, and returns the first violation.
func execute(t *testing.T, p plan, dir string) (verdict error) {
	bubble.Run(t, func(t *testing.T, network *bubble.Network) {
		ctx, fail := context.WithCancelCause(t.Context())
		r := &run{plan: p, t: t, dir: dir, fail: fail}
		r.history = r.openLog("history")
		r.history.Info("plan", "seed", p.seed, "has", p.String())
		r.cluster = r.startCluster(network)
		r.client = r.connectApplications()
		o := r.newOperator()
		r.apps = apps.New(harness{o, network.NewHost()}, r.applicationOptions())
		fail(cmp.Or(r.phases(ctx, o), errPassed))
		r.apps.Close()
		verdict = context.Cause(ctx)
		r.history.Info("verdict", "is", verdict)
		t.Logf("%d steps worked and %d failed, in %v", r.worked.Load(), r.failed.Load(), time.Since(r.cluster.created).Round(time.Second))
	})
	if errors.Is(verdict, errPassed) {
		return nil
	}
	return verdict
}

func (r *run) phases(ctx context.Context, operator *operator) error {
	callers, err := r.setUp(ctx)
	if err != nil {
		return model.Bystanders.Violated("the applications cannot start, before any fault: %v", err)
	}
	if r.zoned {
		if err := r.loseZones(ctx, operator, callers); err != nil {
			return err
		}
	}
	healed := time.Now().Add(r.length)
	var running sync.WaitGroup
	running.Go(func() { r.inflict(ctx, "power", powerFaults, healed) })
	running.Go(func() { r.inflict(ctx, "links", linkFaults, healed) })
	running.Go(func() { r.note("operator", operator.work(ctx, healed)) })
	for _, c := range callers {
		running.Go(func() { r.drive(ctx, c, healed) })
	}
	running.Wait()
	stuck := r.failAfter(4*patience, "a last check of the applications")
	r.apps.Conclude(ctx)
	stuck.Stop()
	return r.require(ctx, model.WayBack, "the inspection of the nodes", operator.inspect)
}

func (r *run) setUp(ctx context.Context) (callers []caller, _ error) {
	ctx, cancel := context.WithTimeout(ctx, 10*patience)
	defer cancel()
	if err := r.apps.SetUp(ctx, r.client); err != nil {
		return nil, err
	}
	for _, a := range r.workloads {
		for range a.Callers {
			callers = append(callers, caller{a, r.apps.NewCaller(a)})
		}
	}
	return callers, r.apps.WriteAll(ctx) // a keyspace without a key is in no backup, and the operator may take one at once
}

// drive makes steps until the faults have healed.
func (r *run) drive(ctx context.Context, c caller, healed time.Time) {
	defer r.failAfter(time.Until(healed)+patience, "a step of "+c.Name).Stop()
	for async.Sleep(ctx, rand.N(2*c.Period)) && time.Now().Before(healed) {
		err := c.step(ctx)
		if err == nil {
			r.worked.Add(1)
		} else {
			r.failed.Add(1)
		}
		r.note(c.Name, err)
	}
}

// failAfter ends the run unless its result is stopped in time.
func (r *run) failAfter(d time.Duration, what string) *time.Timer {
	return time.AfterFunc(d, func() { r.fail(model.Bystanders.Violated("%s still waits long after the last fault", what)) })
}

// require repeats try until it succeeds or the patience has run out.
func (r *run) require(ctx context.Context, rule model.Rule, what string, try func(context.Context) error) error {
	return model.Patience(patience).Require(ctx, rule, what, func() error {
		ctx, cancel := context.WithTimeout(ctx, patience)
		defer cancel()
		return try(ctx)
	})
}

// note records an error, and ends the run if it is a violation.
func (r *run) note(who string, err error) {
	if err != nil {
		r.history.Warn(who, "error", err)
	}
	if v, violated := errors.AsType[*model.Violation](err); violated {
		r.fail(fmt.Errorf("%w (%s)", v, who))
	}
}

// connect opens a client until the run ends. It may suspect only the liar.
func (r *run) connect(o client.Options) *client.Client {
	c := testcluster.Connect(r.t, o)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.clients = append(r.clients, c)
	return c
}

func (r *run) connectApplications() *client.Client {
	o := r.cluster.clientOptions(applicationKey)
	o.Timeout = apps.CallTimeout
	if r.coordinated {
		o.Coordinators = r.dice("coordinators").Perm(r.nodes)
	}
	return r.connect(o)
}

// checkSuspects requires that no client has taken a correct node for a liar [I6].
func (r *run) checkSuspects() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.clients {
		for _, id := range c.Suspects() {
			if id != r.liar {
				return model.Outcomes.Violated("a client suspects node %d, which is correct", id)
			}
		}
	}
	return nil
}

// openLog appends to a file of the run. Nothing is buffered, so the file survives a panic.
func (r *run) openLog(name string) *slog.Logger {
	f, err := os.OpenFile(filepath.Join(r.dir, name+".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	r.must(err)
	r.t.Cleanup(func() { r.must(f.Close()) })
	return slog.New(slog.NewTextHandler(f, nil))
}

// must is for what only a broken machine can make fail.
func (r *run) must(err error) {
	if err != nil {
		panic(err)
	}
}
