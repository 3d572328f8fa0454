package mix

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/lab/launch"
	"github.com/tagma-db/tagma/internal/lab/wideops"
	"github.com/tagma-db/tagma/internal/tool/health"
	"github.com/tagma-db/tagma/kv"
)

const (
	tenantPrefix   = "tenant"
	tenantRequests = 4                // of one habit
	tenantRest     = 12 * time.Second // after which deadlines and short leases have passed
)

// confinedKey is a hostile client key that is confined to its own keyspaces. It runs beside the other
// entries, whose rules must still hold. At the end it runs alone, and is judged by the work that it causes.
type confinedKey struct {
	*client.Client // nil unless the run has the entry
	key            auth.PublicKey
}

func (r *run) openTenant(dir string) error {
	key, err := client.ReadKey(r.path(dir, client.KeyFile))
	if err != nil {
		return err
	}
	r.tenant.key = auth.NewSigner(key).Public()
	r.tenant.Client, err = r.open(dir)
	return err
}

func (r *run) newHabit(random *rand.Rand, requestBytes int) *wideops.Habit {
	return wideops.New(wideops.Options{Client: r.tenant.key, Prefix: r.unique(tenantPrefix), Lead: random.IntN(wideops.Kinds()), RequestBytes: requestBytes, Choose: random.IntN})
}

// follow sends the requests of a habit, and returns their price. It fails only if nothing was
// answered, because any refusal of such a client is right.
func (x confinedKey) follow(ctx context.Context, h *wideops.Habit) (price int, _ error) {
	answered := false
	for range tenantRequests {
		q := h.Next(time.Now().UnixMilli())
		calling, cancel := context.WithTimeout(ctx, callTimeout/tenantRequests)
		errs := make([]error, len(q.Ops))
		var calls sync.WaitGroup
		for i, op := range q.Ops {
			calls.Go(func() { _, errs[i] = x.Keyspace(q.Keyspace).Execute(calling, op) })
		}
		calls.Wait()
		cancel()
		price += q.Price()
		answered = answered || slices.ContainsFunc(errs, func(err error) bool { return err == nil || errors.As(err, new(kv.Code)) })
		launch.Sleep(ctx, rand.N(time.Second))
	}
	if !answered {
		return price, fmt.Errorf("the tenant got no answer to %v", h)
	}
	return price, nil
}

// hostileTenant keeps its requests small, because backups and restores copy what it leaves.
func (r *run) hostileTenant() step {
	random := source(r.Seed, entryTenant)
	return func(ctx context.Context) error {
		_, err := r.tenant.follow(ctx, r.newHabit(random, 16<<10))
		return err
	}
}

// effort is what a cluster has done so far, as `tagma status` and the kernel count it.
type effort struct{ slots, views, writtenKiB int }

// allowedEffort is the most that requests of some price may cause. The constant parts cover what an
// idle cluster does meanwhile. Each KiB of a request may hold a hundred rows, on four replicas.
func allowedEffort(price int) effort {
	return effort{slots: 160 + price/16, writtenKiB: 32<<10 + 256*price}
}

func (t *turn) effort(ctx context.Context) (e effort, _ error) {
	report, err := query[health.Report](ctx, t, "status")
	for _, g := range report.Groups {
		e.slots, e.views = e.slots+int(g.Executed), e.views+int(g.View)
	}
	for _, n := range t.site.all() {
		written, unknown := n.writtenKiB()
		e.writtenKiB, err = e.writtenKiB+written, cmp.Or(err, unknown)
	}
	return e, err
}

// writtenKiB returns what the process has written to its files and connections.
func (n *node) writtenKiB() (int, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.Up() {
		return 0, nil
	}
	var read, written int64
	text, missing := os.ReadFile(fmt.Sprintf("/proc/%d/io", n.Run.Pid()))
	_, err := fmt.Sscanf(string(text), "rchar: %d\nwchar: %d", &read, &written)
	return int(written >> 10), cmp.Or(missing, err)
}

// judgeTenant runs the seed's habit on a cluster that has nothing else to do. Each call draws the
// same one, so an excess that recurs is the habit's.
func (t *turn) judgeTenant(ctx context.Context) error {
	before, err := t.effort(ctx)
	if err != nil {
		return err
	}
	h := t.newHabit(source(t.Seed, entryTenant, "alone"), 128<<10)
	price, unanswered := t.tenant.follow(ctx, h)
	launch.Sleep(ctx, tenantRest)
	after, err := t.effort(ctx)
	if err = cmp.Or(unanswered, err); err != nil {
		return err
	}
	caused, allowed := effort{after.slots - before.slots, after.views - before.views, after.writtenKiB - before.writtenKiB}, allowedEffort(price)
	text := fmt.Sprintf("the tenant has caused %+v, and has paid for %+v: %v", caused, allowed, h)
	if caused.slots > allowed.slots || caused.views > allowed.views || caused.writtenKiB > allowed.writtenKiB {
		return errors.New(text)
	}
	t.log.Print(text)
	return nil
}
