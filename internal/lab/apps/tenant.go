package apps

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/lab/wideops"
	"github.com/tagma-db/tagma/kv"
)

const (
	tenantPrefix   = "tenant"
	tenantRequests = 4 // of one habit
)

// confinedKey is a hostile client key that is confined to its own keyspaces. It runs beside the other
// entries, whose rules must still hold. At the end a harness may run it alone, and judge the work that it causes.
type confinedKey struct {
	*client.Client // nil unless the run has the entry
	key            auth.PublicKey
}

func (r *Run) openTenant(ctx context.Context) error {
	dir, err := r.addKey(ctx, Keys{Prefix: "confined", Keyspaces: tenantPrefix + "*"})
	if err != nil {
		return err
	}
	key, err := client.ReadKey(filepath.Join(dir, client.KeyFile))
	if err != nil {
		return err
	}
	r.tenant.key = auth.NewSigner(key).Public()
	r.tenant.Client, err = r.connect(dir)
	return err
}

func (r *Run) newHabit(random *rand.Rand, requestBytes int) *wideops.Habit {
	return wideops.New(wideops.Options{Client: r.tenant.key, Prefix: r.Unique(tenantPrefix), Lead: random.IntN(wideops.Kinds()), RequestBytes: requestBytes, Choose: random.IntN})
}

// follow sends the requests of a habit, and returns their price. It fails only if nothing was
// answered, because any refusal of such a client is right.
func (x confinedKey) follow(ctx context.Context, h *wideops.Habit) (price int, _ error) {
	answered := false
	for range tenantRequests {
		q := h.Next(time.Now().UnixMilli())
		calling, cancel := context.WithTimeout(ctx, CallTimeout/tenantRequests)
		errs := make([]error, len(q.Ops))
		var calls sync.WaitGroup
		for i, op := range q.Ops {
			calls.Go(func() { _, errs[i] = x.Keyspace(q.Keyspace).Execute(calling, op) })
		}
		calls.Wait()
		cancel()
		price += q.Price()
		answered = answered || slices.ContainsFunc(errs, func(err error) bool { return err == nil || errors.As(err, new(kv.Code)) })
		async.Sleep(ctx, rand.N(time.Second))
	}
	if !answered {
		return price, fmt.Errorf("the tenant got no answer to %v", h)
	}
	return price, nil
}

// hostileTenant keeps its requests small, because backups and restores copy what it leaves.
func (r *Run) hostileTenant() Step {
	random := rand.New(rand.NewPCG(r.Seed, 0))
	return func(ctx context.Context) error {
		_, err := r.tenant.follow(ctx, r.newHabit(random, 16<<10))
		return err
	}
}

// FollowHabit has the tenant follow one habit with large requests. It returns the habit and the price of its requests.
func (r *Run) FollowHabit(ctx context.Context, random *rand.Rand) (_ *wideops.Habit, price int, _ error) {
	h := r.newHabit(random, 128<<10)
	price, err := r.tenant.follow(ctx, h)
	return h, price, err
}
