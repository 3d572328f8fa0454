package mix

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/lab/apps"
	"github.com/tagma-db/tagma/internal/tool/health"
)

const tenantRest = 12 * time.Second // after which deadlines and short leases have passed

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
	h, price, unanswered := t.apps.FollowHabit(ctx, source(t.Seed, apps.Tenant, "alone"))
	async.Sleep(ctx, tenantRest)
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
