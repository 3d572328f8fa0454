package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/base/jobs"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

const (
	partsRenewal   = control.MaxPartsHold * time.Millisecond / 5
	firstLockCheck = 10 * time.Millisecond // doubled up to partsRenewal
	parallelAsks   = 64

	orAllowPartial = "; or accept half transactions with --allow-partial-transactions"
)

// errLapsed reports states of which one may have a part of a transaction that another lacks.
var errLapsed = errors.New("accepted a transaction while the backup needed it to refuse them")

// cut finds a moment at which no group has a lock, and proves that the copied states have
// exactly the transactions of that moment (docs/internals/protocol/transactions.md#backups).
// The hold only makes it likely that the proof succeeds.
type cut struct {
	ask       func(ctx context.Context, group uint64, op *control.HoldParts) (control.Held, error)
	directory *directory.Snapshot
	groups    []*directory.Group
	patience  time.Duration // for a lock
	brief     bool          // the hold ends before the download

	token    uint64
	unlocked []control.Held // like groups: what each said when it had no lock
	holders  sync.WaitGroup
	stop     func() // ends the renewals; nil: nothing is held
}

// take calls download, which returns the slot of each group's state, and proves those whole.
// A brief cut that holds transactions calls pin first, and releases them before the download.
// That runs even if the proof has failed, so that the next pass holds them only for the differences.
func (k *cut) take(ctx context.Context, pin func() error, download func() ([]message.Seq, error)) error {
	defer k.end(ctx)
	if err := k.begin(ctx); err != nil {
		return err
	}
	var unproven error
	early := k.brief && k.holding()
	if early {
		if err := pin(); err != nil {
			return err
		}
		if unproven = k.confirm(ctx); unproven != nil && !errors.Is(unproven, errLapsed) {
			return unproven
		}
	}
	slots, err := download()
	if err == nil && !early {
		unproven = k.confirm(ctx)
	}
	if err = cmp.Or(err, unproven); err != nil {
		return err
	}
	return jobs.Limited(ctx, parallelAsks, len(slots), func(ctx context.Context, i int) error { return k.covers(ctx, i, slots[i]) })
}

// holding reports whether the groups refuse transactions.
func (k *cut) holding() bool { return k.stop != nil }

// askAll releases the hold of every group, if there is one.
func (k *cut) askAll(ctx context.Context) ([]control.Held, error) {
	all := make([]control.Held, len(k.groups))
	return all, jobs.Limited(ctx, parallelAsks, len(all), func(ctx context.Context, i int) (err error) {
		all[i], err = k.ask(ctx, k.groups[i].ID, &control.HoldParts{Token: k.token})
		return err
	})
}

// begin returns once each group has been without locks. It holds nothing back in a cluster that
// has never run a transaction, or in which a group does not answer.
func (k *cut) begin(ctx context.Context) (err error) {
	k.token = rand.Uint64()
	if k.unlocked, err = k.askAll(ctx); err != nil {
		return err
	}
	for _, r := range k.unlocked {
		if r.LastPart != 0 || r.Locked {
			return k.hold(ctx)
		}
	}
	return nil
}

func (k *cut) hold(ctx context.Context) error {
	renewing, stop := context.WithCancel(ctx)
	k.stop = stop
	drained := make(chan error, len(k.groups))
	for i, g := range k.groups {
		k.holders.Go(func() {
			// No request is cancelled, because it could still execute after the release.
			renew := func() (control.Held, error) {
				return k.ask(ctx, g.ID, &control.HoldParts{Token: k.token, Millis: control.MaxPartsHold})
			}
			var err error
			k.unlocked[i], err = k.drain(renewing, g.ID, renew)
			for drained <- err; async.Sleep(renewing, partsRenewal); {
				_, _ = renew() // confirm shows whether a failure has mattered
			}
		})
	}
	for range k.groups {
		if err := <-drained; err != nil {
			return err
		}
	}
	return nil
}

// drain renews a group's hold until it has no lock.
func (k *cut) drain(ctx context.Context, group uint64, renew func() (control.Held, error)) (control.Held, error) {
	for began, wait := time.Now(), firstLockCheck; ; wait = flow.Backoff(wait, firstLockCheck, partsRenewal) {
		r, err := renew()
		if err != nil || !r.Locked {
			return r, err
		}
		if time.Since(began) > k.patience {
			lock := "a lock"
			if k.directory.Restore.Running() {
				lock = fmt.Sprintf("a lock, or a part in the restore of %q", k.directory.Restore.Target)
			}
			if r.Awaited != "" {
				lock = fmt.Sprintf("a lock in keyspace %q, which waits for keyspace %q in group %d", r.Keyspace, r.Awaited, k.directory.Owner([]byte(r.Awaited)).ID)
			}
			return r, advice.Refuse("see `tagma doctor`, or raise --timeout"+orAllowPartial, "after %v, group %d still has %s", k.patience, group, lock)
		}
		if !async.Sleep(ctx, wait) {
			return r, ctx.Err()
		}
	}
}

func (k *cut) stopRenewing() {
	if k.holding() {
		k.stop()
		k.holders.Wait()
		k.stop = nil
	}
}

// confirm releases the hold, and proves that all groups were without locks when begin returned.
func (k *cut) confirm(ctx context.Context) error {
	k.stopRenewing()
	all, err := k.askAll(ctx)
	for i := 0; i < len(all) && err == nil; i++ {
		err = k.advance(i, all[i])
	}
	return err
}

// advance accepts a later answer of a group that has had no new lock since.
func (k *cut) advance(i int, now control.Held) error {
	switch was := k.unlocked[i]; {
	case now.Move != was.Move:
		return errMoving
	case now.LastPart != was.LastPart:
		return fmt.Errorf("group %d %w", k.groups[i].ID, errLapsed)
	}
	k.unlocked[i] = now
	return nil
}

// covers proves that a state which a group had after begin has no later transaction.
func (k *cut) covers(ctx context.Context, i int, state message.Seq) error {
	if uint64(state) < k.unlocked[i].Slot { // that slot itself may have gone on with a part
		return nil
	}
	now, err := k.ask(ctx, k.groups[i].ID, &control.HoldParts{Token: k.token})
	if err != nil {
		return err
	}
	return k.advance(i, now)
}

// end releases a hold that confirm has not. If that fails, the hold expires.
func (k *cut) end(ctx context.Context) {
	if k.holding() {
		k.stopRenewing()
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), control.MaxPartsHold*time.Millisecond)
		defer cancel()
		_, _ = k.askAll(ctx)
	}
}
