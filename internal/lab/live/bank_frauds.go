package live

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/kv"
)

const (
	// fraudLifetime is from a fraud's parts to its deadline.
	fraudLifetime = 3 * time.Second
	// lockBound is how long a lock may outlast its deadline while no node is down [I22]. It covers the
	// first repetitions of a notice, a move, and the back-off of the read that waits for the lock.
	lockBound = 8 * time.Second
)

// fraud is a way to misuse a transaction. It sends what it likes, and then stops.
type fraud struct {
	name string
	send func(ctx context.Context, f *forger, t *forgery) (fraudResult, error)
}

// fraudResult is what the answers to a fraud imply.
type fraudResult struct {
	locked             bool // a part was accepted
	commits, mayCommit bool
}

var frauds = []fraud{
	{"stops after both parts", func(ctx context.Context, f *forger, t *forgery) (fraudResult, error) {
		first, second := f.send(ctx, t, 0), f.send(ctx, t, 1)
		return fraudResult{first == nil || second == nil, first == nil && second == nil, !isRefusal(first) && !isRefusal(second)}, nil
	}},
	{"sends only the coordinator's part", func(ctx context.Context, f *forger, t *forgery) (fraudResult, error) {
		return fraudResult{locked: f.send(ctx, t, 0) == nil}, nil
	}},
	{"sends only the participant's part", func(ctx context.Context, f *forger, t *forgery) (fraudResult, error) {
		return fraudResult{locked: f.send(ctx, t, 1) == nil}, nil
	}},
	{"sends conflicting parts", func(ctx context.Context, f *forger, t *forgery) (fraudResult, error) {
		first, other := f.send(ctx, t, 0), *t
		other.puts[1].Value = model.EncodeAmount(1_000_000)
		if f.send(ctx, &other, 1) == nil {
			return fraudResult{}, errors.New("a shard has accepted a part that is not the manifest's")
		}
		other.Parts = slices.Clone(t.Parts) // the same nonce and deadline, and another digest
		other.Parts[1].Digest = sha256.Sum256(other.part(1).Encode())
		return fraudResult{locked: f.send(ctx, &other, 1) == nil || first == nil}, nil
	}},
	{"replays its parts", func(ctx context.Context, f *forger, t *forgery) (r fraudResult, _ error) {
		var accepted [2]int
		for i := range 6 {
			if f.send(ctx, t, i%2) == nil {
				accepted[i%2]++
			}
		}
		if max(accepted[0], accepted[1]) > 1 {
			return r, errors.New("a shard has accepted a part twice")
		}
		return fraudResult{accepted != [2]int{}, accepted == [2]int{1, 1}, true}, nil
	}},
	{"cancels after both parts", func(ctx context.Context, f *forger, t *forgery) (fraudResult, error) {
		first, second := f.send(ctx, t, 1), f.send(ctx, t, 0)
		reply, _ := f.cancel(ctx, t) // without an answer, either outcome is possible
		return fraudResult{first == nil || second == nil, reply.Committed, !reply.Aborted}, nil
	}},
}

// attempt is a fraud that has ended.
type attempt struct {
	fraudResult
	*forgery
	unlocked  time.Time // when both keys could be read, after the deadline
	committed bool
}

// try commits a fraud on two new keys, whose amounts cancel out, and checks what comes of it.
func (f *forger) try(ctx context.Context, x fraud, number int) (a attempt, err error) {
	keys := make([][]byte, 2)
	f.keysApart(fmt.Sprint(model.MoneyPrefix, "fraud/", number), keys)
	for _, key := range keys { // the client learns of splits
		if _, _, err := f.table.Get(ctx, key); err != nil {
			return a, err
		}
	}
	deadline := time.Now().Add(fraudLifetime)
	a.forgery = f.forge([2]kv.Put{{Key: keys[0], Value: model.EncodeAmount(-7)}, {Key: keys[1], Value: model.EncodeAmount(7)}}, deadline)
	if a.fraudResult, err = x.send(ctx, f, a.forgery); err != nil {
		return a, err
	}
	sleep(ctx, time.Until(deadline)+time.Millisecond)
	if _, err := f.versions(ctx, a.forgery); err != nil {
		return a, err
	}
	a.unlocked = time.Now()
	if a.committed, err = f.replay(ctx, a.forgery); err == nil && (a.committed && !a.mayCommit || !a.committed && a.commits) {
		err = fmt.Errorf("its keys %s exist: %t, which contradicts the answers", keys, a.committed)
	}
	return a, err
}

// replay sends both parts after their deadline. It reports whether the transaction has committed,
// and fails unless that is so in both shards once, or in neither.
func (f *forger) replay(ctx context.Context, t *forgery) (committed bool, _ error) {
	for part := range t.puts {
		if err := f.send(ctx, t, part); err == nil {
			return false, errors.New("a shard has accepted a part after its deadline")
		} else if !isRefusal(err) {
			return false, err
		}
	}
	versions, err := f.versions(ctx, t)
	if err == nil && versions != [2]int64{} && versions != [2]int64{1, 1} {
		err = fmt.Errorf("its keys %s and %s have the versions %d", t.puts[0].Key, t.puts[1].Key, versions)
	}
	return versions[0] > 0, err
}

// versions waits for the locks on a transaction's keys.
func (f *forger) versions(ctx context.Context, t *forgery) (versions [2]int64, _ error) {
	for i, put := range t.puts {
		pair, _, err := f.table.Get(ctx, put.Key)
		if err != nil {
			return versions, err
		}
		versions[i] = pair.Version
	}
	return versions, nil
}

// repeat tries a fraud again and again until trying ends. It then replays them all, when the
// shards have split and moved, and have forgotten the early ones.
func (f *forger) repeat(ctx, trying context.Context, kind int) (all []attempt, _ error) {
	for n := kind; sleep(trying, rand.N(time.Second)); n += len(frauds) {
		a, err := f.try(ctx, frauds[kind], n)
		if err != nil {
			return all, err
		}
		all = append(all, a)
	}
	for _, a := range all {
		if committed, err := f.replay(ctx, a.forgery); err != nil {
			return all, err
		} else if committed != a.committed {
			return all, fmt.Errorf("a replay has changed whether %s exists", a.puts[0].Key)
		}
	}
	return all, nil
}

// outage is from the kill of a node until it serves again.
type outage struct{ from, to time.Time }

// overdue returns how long the attempt's keys could not be read after its deadline, and whether
// all nodes were up meanwhile.
func (a attempt) overdue(outages []outage) (_ time.Duration, undisturbed bool) {
	deadline := time.UnixMilli(a.Deadline)
	return a.unlocked.Sub(deadline), !slices.ContainsFunc(outages, func(o outage) bool { return o.from.Before(a.unlocked) && o.to.After(deadline) })
}
