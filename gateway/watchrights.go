package gateway

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/state/changes"
	"github.com/tagma-db/tagma/kv"
)

// The replicas leave out the events of keys that the user may not read, and do not say so. If a
// permission is revoked and soon granted again, a watcher could therefore miss events although every
// check of its permission succeeds. A feed prevents that with the version of the access rules, which only grows:
//
//  1. A source reads the version, and checks the interests that were last checked under another.
//  2. It follows the changes. Each time the replicas have applied the user's permissions anew, it reads
//     the version again, before it logs anything.
//  3. If the version is the same, the checks and the selection saw the same rules. Otherwise the source
//     drops what it has just received, and goes back to step 1.
//
// For example, a role loses /a, a client puts /a, and the role gets /a back. If step 1 falls between the two
// changes, the watcher of /a is cancelled. If it falls after them, the put is read again and delivered.
// A watcher that reads from history takes the same steps for itself.

var errRulesChanged = errors.New("the access rules have changed")

// permit is the state of the keyspace in which a user was allowed to read some keys.
type permit struct {
	revision int64
	rules    int64 // the version of the access rules
}

func readCheck(keys kv.Interval) kv.Access {
	return kv.Access{Do: kv.AccessCheck, Permission: kv.Permission{Interval: keys, Read: true}}
}

// check returns kv.CodeDenied unless the user may read some keys.
func (f *feed) check(ctx context.Context, keys kv.Interval) (permit, error) {
	return f.ask(ctx, f.c, readCheck(keys))
}

// status returns the present state. It does not act for the user, whose login may have expired.
func (f *feed) status(ctx context.Context) (permit, error) {
	return f.ask(ctx, login{}.as(f.c), kv.Access{Do: kv.AccessStatus})
}

func (f *feed) ask(ctx context.Context, c *client.Client, op kv.Access) (permit, error) {
	result, err := c.Execute(ctx, op)
	if err != nil {
		return permit{}, err
	}
	reply, _ := result.Reply.(kv.AccessReply)
	f.sawRules(reply.Rules, result.Revision)
	return permit{result.Revision, reply.Rules}, nil
}

// sawRules takes the version of the access rules at a revision. If that is new, the user may have
// gained rights, so later watchers do not rely on what was logged before.
func (f *feed) sawRules(rules, revision int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.rules != rules && f.log.sharing {
		f.rulesSince = max(f.rulesSince, revision+1)
	}
	f.rules = rules
}

// lastRules returns the version of the access rules as last seen.
func (f *feed) lastRules() int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.rules
}

// underSameRules calls follow with a version of the access rules, and again whenever its confirm has found
// another. It reads the version after each pause. One from before would never be confirmed once the
// pause exceeds the time between two changes.
func underSameRules(ctx context.Context, rules int64, status func(context.Context) (permit, error),
	follow func(rules int64, confirm func(context.Context) error) error) error {
	var pause time.Duration
	confirm := func(ctx context.Context) error {
		now, err := status(ctx)
		if err == nil && now.rules != rules {
			return errRulesChanged
		}
		pause = 0
		return err
	}
	for {
		if err := follow(rules, confirm); !errors.Is(err, errRulesChanged) {
			return err
		}
		pause = flow.Backoff(pause, leastFeedPause, mostFeedPause)
		if !async.Sleep(ctx, pause) {
			return ctx.Err()
		}
		now, err := status(ctx)
		if err != nil {
			return err
		}
		rules = now.rules
	}
}

// checkInterests is step 1. An interest that comes later with an older version waits for the next source.
func (f *feed) checkInterests(ctx context.Context, s *source, rules int64) error {
	f.mu.Lock()
	s.rules = rules
	all := slices.AppendSeq(slices.Collect(maps.Keys(f.interests)), maps.Keys(f.waiting))
	f.mu.Unlock()
	all = slices.DeleteFunc(all, func(in *interest) bool { return in.rules.Load() == rules || in.denied.Load() })
	slices.SortFunc(all, func(a, b *interest) int { return bytes.Compare(a.interval.Key, b.interval.Key) })
	return f.checkSorted(ctx, all, rules)
}

// checkSorted checks many interests with one read, and halves their list only if that is denied.
func (f *feed) checkSorted(ctx context.Context, list []*interest, rules int64) error {
	if len(list) == 0 {
		return nil
	}
	_, err := f.check(ctx, hullOf(list))
	switch {
	case err == nil:
		for _, in := range list {
			in.rules.Store(rules)
		}
	case !errors.Is(err, kv.CodeDenied) && !errors.Is(err, kv.CodeNoRight):
		return err
	case len(list) == 1:
		list[0].denied.Store(true)
	default:
		if err := f.checkSorted(ctx, list[:len(list)/2], rules); err != nil {
			return err
		}
		return f.checkSorted(ctx, list[len(list)/2:], rules)
	}
	return nil
}

// hullOf returns an interval that has the keys of some interests.
func hullOf(list []*interest) (hull kv.Interval) {
	if len(list) == 1 {
		return list[0].interval // its span may have more keys
	}
	spans := make([]changes.Span, len(list))
	for i, in := range list {
		spans[i] = spanOf(in.interval)
	}
	hull.Key, hull.End = changes.Widen(changes.Merge(spans), 1, maxBoundBytes)[0].Interval()
	return hull
}

// history reads the revisions of an interest from the cluster, all under rules that let the user read its keys.
func (f *feed) history(ctx context.Context, in *interest, from, to int64, received func(bytes int) error) ([]client.Revision, int64, error) {
	checked := in.rules.Load()
	list, next, err := f.c.RevisionsOf(ctx, from, to, client.Selection{Keys: in.interval, PrevKV: in.prev, Received: received})
	if err != nil || f.who.user == "" {
		return list, next, err
	}
	now, err := f.check(ctx, in.interval)
	if err != nil {
		return nil, from, err
	}
	if now.rules != checked {
		in.rules.Store(now.rules)
		return nil, from, nil // the caller reads again
	}
	return list, next, nil
}
