package apps

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/kv"
)

// fraudLifetime is from a fraud's parts to its deadline.
const fraudLifetime = 3 * time.Second

// fraud is a way to misuse a transaction. It sends what it likes, and then stops.
type fraud struct {
	name string
	send func(ctx context.Context, f model.Forger, t *model.Forgery) (fraudResult, error)
}

// fraudResult is what the answers to a fraud imply.
type fraudResult struct {
	locked             bool // a part was accepted
	commits, mayCommit bool
}

var frauds = []fraud{
	{"stops after both parts", func(ctx context.Context, f model.Forger, t *model.Forgery) (fraudResult, error) {
		first, second := f.Send(ctx, t, 0), f.Send(ctx, t, 1)
		return fraudResult{first == nil || second == nil, first == nil && second == nil, !model.IsRefusal(first) && !model.IsRefusal(second)}, nil
	}},
	{"sends only the coordinator's part", func(ctx context.Context, f model.Forger, t *model.Forgery) (fraudResult, error) {
		return fraudResult{locked: f.Send(ctx, t, 0) == nil}, nil
	}},
	{"sends only the participant's part", func(ctx context.Context, f model.Forger, t *model.Forgery) (fraudResult, error) {
		return fraudResult{locked: f.Send(ctx, t, 1) == nil}, nil
	}},
	{"sends conflicting parts", func(ctx context.Context, f model.Forger, t *model.Forgery) (fraudResult, error) {
		first, other := f.Send(ctx, t, 0), *t
		other.Puts[1].Value = model.EncodeAmount(1_000_000)
		if f.Send(ctx, &other, 1) == nil {
			return fraudResult{}, model.Atomicity.Violated("a shard has accepted a part that is not the manifest's")
		}
		other.Parts = slices.Clone(t.Parts) // the same nonce and deadline, and another digest
		other.Parts[1].Digest = sha256.Sum256(other.Part(1).Encode())
		return fraudResult{locked: f.Send(ctx, &other, 1) == nil || first == nil}, nil
	}},
	{"replays its parts", func(ctx context.Context, f model.Forger, t *model.Forgery) (r fraudResult, _ error) {
		var accepted [2]int
		for i := range 6 {
			if f.Send(ctx, t, i%2) == nil {
				accepted[i%2]++
			}
		}
		if max(accepted[0], accepted[1]) > 1 {
			return r, model.Atomicity.Violated("a shard has accepted a part twice")
		}
		return fraudResult{accepted != [2]int{}, accepted == [2]int{1, 1}, true}, nil
	}},
	{"cancels after both parts", func(ctx context.Context, f model.Forger, t *model.Forgery) (fraudResult, error) {
		first, second := f.Send(ctx, t, 1), f.Send(ctx, t, 0)
		reply, _ := f.Cancel(ctx, t) // without an answer, either outcome is possible
		return fraudResult{first == nil || second == nil, reply.Committed, !reply.Aborted}, nil
	}},
}

// swindler is a hostile client key that commits one fraud after the other.
type swindler struct {
	model.Forger
	bank *Dataset // through its own client; nil unless the run has the entry

	mu       sync.Mutex
	begun    int
	attempts []attempt // all of the run that have ended
}

// attempt is a fraud on two new keys, whose amounts cancel out.
type attempt struct {
	*model.Forgery
	began     model.Moment
	committed bool
}

// Frauds returns the names of the ways to misuse a transaction.
func Frauds() (names []string) {
	for _, x := range frauds {
		names = append(names, x.name)
	}
	return names
}

func (r *Run) openSwindler(ctx context.Context) error {
	dir, err := r.addKey(ctx, Keys{Prefix: "swindler"})
	if err != nil {
		return err
	}
	c, err := r.connect(dir)
	if err != nil {
		return err
	}
	r.atEnd(Fraud, r.replayFrauds)
	r.swindler.bank = r.Bank.via(c)
	r.swindler.Forger, err = model.NewForger(c, dir)
	return err
}

// commitFrauds requires that no misuse makes a transaction commit by half, twice, or against the shards' answers.
func (r *Run) commitFrauds() Step {
	s := &r.swindler
	return func(ctx context.Context) error {
		s.mu.Lock()
		x := frauds[s.begun%len(frauds)]
		s.begun++
		s.mu.Unlock()
		began := model.Now()
		return r.unlessExcused(began, s.bank.WithTable(ctx, func(t *client.Table) error { return r.tryFraud(ctx, t, x, began) }))
	}
}

// unlessExcused keeps a violation only if no restore, loss or wrong clock explains it. Any refusal of a fraud is right.
func (r *Run) unlessExcused(began model.Moment, err error) error {
	if err == nil {
		return nil
	}
	_, violated := errors.AsType[*model.Violation](err)
	if violated && !r.Bank.Ledger.RolledBack(began) && !r.Bank.Lossy.Load() && !r.Excuses(WrongClocks, began) {
		return err
	}
	return errors.New(err.Error())
}

func (r *Run) tryFraud(ctx context.Context, t *client.Table, x fraud, began model.Moment) error {
	s, keys := &r.swindler, make([][]byte, 2)
	model.KeysApart(t, r.Unique(model.MoneyPrefix+"fraud/"), keys)
	for _, key := range keys { // the client learns of splits
		if _, _, err := t.Get(ctx, key); err != nil {
			return err
		}
	}
	deadline := time.Now().Add(fraudLifetime)
	a := attempt{Forgery: s.Forge(t, [2]kv.Put{{Key: keys[0], Value: model.EncodeAmount(-7)}, {Key: keys[1], Value: model.EncodeAmount(7)}}, deadline), began: began}
	answers, err := x.send(ctx, s.Forger, a.Forgery)
	if err != nil {
		return err
	}
	async.Sleep(ctx, time.Until(deadline)+time.Millisecond)
	_, err = a.versions(ctx, t)
	if answers.locked && ctx.Err() == nil && !r.Excuses(NodeDown, began) {
		if overdue := time.Since(deadline); r.LockBound > 0 && overdue > r.LockBound {
			return model.Leaks.Violated("a lock of a client that %s has outlasted its deadline by %v", x.name, overdue)
		} else if err == nil { // a read that has failed early does not show that the lock has ended
			r.Count(EventFraudLockPrefix + x.name)
		}
	}
	if err != nil {
		return err
	}
	if a.committed, err = s.replay(ctx, t, a); err != nil {
		return err
	} else if a.committed && !answers.mayCommit || !a.committed && answers.commits {
		return model.Outcomes.Violated("the keys %s of a client that %s exist: %t, which contradicts the answers", keys, x.name, a.committed)
	} else if a.committed {
		r.Count(EventFraudCommitted)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.attempts = append(s.attempts, a)
	return nil
}

// replay sends both parts after their deadline. It reports whether the transaction has committed,
// and requires that this is so in both shards once, or in neither.
func (s *swindler) replay(ctx context.Context, t *client.Table, a attempt) (committed bool, _ error) {
	for part := range a.Puts {
		if err := s.Send(ctx, a.Forgery, part); err == nil {
			return false, model.Atomicity.Violated("a shard has accepted a part after its deadline")
		} else if !model.IsRefusal(err) {
			return false, err
		}
	}
	versions, err := a.versions(ctx, t)
	if err == nil && versions != [2]int64{} && versions != [2]int64{1, 1} {
		err = model.Atomicity.Violated("the keys %s and %s of one transaction have the versions %d", a.Puts[0].Key, a.Puts[1].Key, versions)
	}
	return versions[0] > 0, err
}

// versions waits for the locks on the attempt's keys.
func (a attempt) versions(ctx context.Context, t *client.Table) (versions [2]int64, _ error) {
	for i, put := range a.Puts {
		pair, _, err := t.Get(ctx, put.Key)
		if err != nil {
			return versions, fmt.Errorf("a read of %s: %w", put.Key, err)
		}
		versions[i] = pair.Version
	}
	return versions, nil
}

// replayFrauds repeats all attempts when the shards have split and moved, and have forgotten the early ones.
// No other step runs meanwhile.
func (r *Run) replayFrauds(ctx context.Context) error {
	s := &r.swindler
	for _, a := range s.attempts {
		if r.Bank.Ledger.RolledBack(a.began) || r.Bank.Lossy.Load() {
			continue
		}
		if err := s.bank.WithTable(ctx, func(t *client.Table) error {
			committed, err := s.replay(ctx, t, a)
			if err == nil && committed != a.committed {
				return model.Atomicity.Violated("a replay has changed whether %s exists", a.Puts[0].Key)
			}
			return err
		}); err != nil {
			return err
		}
	}
	return nil
}
