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
	"github.com/tagma-db/tagma/internal/lab/launch"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/internal/test/bubble"
	"github.com/tagma-db/tagma/internal/test/testcluster"
)

// patience is how long after the last fault everything must work again.
const patience = 90 * time.Second

// application is a workload that has created its data. Its methods are never called concurrently.
// An error that is no *model.Violation is a failed call, which faults may cause.
type application interface {
	// step makes a few calls and checks their answers.
	step(context.Context) error
	// verify checks the data after the last step. It is repeated while it fails.
	verify(context.Context) error
}

// run is the state of one seed.
type run struct {
	plan
	t       *testing.T
	dir     string // of the history and the logs
	history *slog.Logger

	cluster *cluster
	client  *client.Client // the applications share it
	shop    *shop

	mu      sync.Mutex
	clients []*client.Client // all that are open

	fail       context.CancelCauseFunc // ends the run; the first cause is the verdict
	background sync.WaitGroup          // what ends with the run's context
	serial     atomic.Int64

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
		r.shop = r.openShop()
		fail(cmp.Or(r.phases(ctx), errPassed))
		r.background.Wait()
		verdict = context.Cause(ctx)
		r.history.Info("verdict", "is", verdict)
		t.Logf("%d steps worked and %d failed, in %v", r.worked.Load(), r.failed.Load(), time.Since(r.cluster.created).Round(time.Second))
	})
	if errors.Is(verdict, errPassed) {
		return nil
	}
	return verdict
}

func (r *run) phases(ctx context.Context) error {
	// A keyspace without a key is in no backup, and the operator may take one at once.
	if err := r.require(ctx, model.Bystanders, "the first write", func(ctx context.Context) error {
		_, _, err := r.shop.write(ctx, r.shop.direct, "yes", "opened")
		return err
	}); err != nil {
		return err
	}
	operator := r.newOperator()
	applications := make([]application, len(r.workloads))
	for i, w := range r.workloads {
		var err error
		if applications[i], err = w.start(r, ctx); err != nil {
			return model.Bystanders.Violated("%s cannot start, before any fault: %v", w.name, err)
		}
	}
	if r.zoned {
		if err := r.loseZones(ctx, operator, applications); err != nil {
			return err
		}
	}
	healed := time.Now().Add(r.length)
	var running sync.WaitGroup
	running.Go(func() { r.inflict(ctx, "power", powerFaults, healed) })
	running.Go(func() { r.inflict(ctx, "links", linkFaults, healed) })
	running.Go(func() { r.note("operator", operator.work(ctx, healed)) })
	for i, w := range r.workloads {
		running.Go(func() { r.drive(ctx, w, applications[i], healed) })
	}
	running.Wait()
	for i, w := range r.workloads {
		running.Go(func() { r.conclude(ctx, w.name, applications[i]) })
	}
	running.Wait()
	return r.require(ctx, model.WayBack, "the inspection of the nodes", operator.inspect)
}

// drive makes steps until the faults have healed.
func (r *run) drive(ctx context.Context, w workload, a application, healed time.Time) {
	ctx, cancel := context.WithDeadline(ctx, healed.Add(patience))
	defer cancel()
	for launch.Sleep(ctx, rand.N(2*w.period)) && time.Now().Before(healed) {
		r.note(w.name, r.step(ctx, w.name, a))
	}
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		r.fail(model.Bystanders.Violated("a step of %s still waits %v after the last fault", w.name, patience))
	}
}

func (r *run) step(ctx context.Context, name string, a application) error {
	err := a.step(ctx)
	if err == nil {
		r.worked.Add(1)
	} else {
		r.failed.Add(1)
	}
	return cmp.Or(model.CheckRefusal(name, err), err)
}

// conclude requires that an application works again, and has all its data.
func (r *run) conclude(ctx context.Context, name string, a application) {
	err := r.require(ctx, model.Bystanders, "a step of "+name, func(ctx context.Context) error { return r.step(ctx, name, a) })
	if err == nil {
		err = r.require(ctx, model.Bystanders, "the last check of "+name, a.verify)
	}
	r.note(name, err)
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

// unique returns a name that the run has not used.
func (r *run) unique(prefix string) string { return fmt.Sprint(prefix, r.serial.Add(1)) }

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
