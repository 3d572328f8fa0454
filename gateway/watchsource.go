package gateway

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/tagma-db/tagma/client"
)

// maxSharedBytes bounds what a feed receives at once. Of a larger revision, each watcher reads its own keys.
const maxSharedBytes = 64 << 20

// refreshPause is the shortest time between two refreshes of a source.
const refreshPause = 50 * time.Millisecond

var errNotShared = errors.New("the revision is too large for the feed")

// source brings a feed the events of fixed ranges, through client.FollowOf.
type source struct {
	coverage
	stop     context.CancelFunc
	progress client.Progress
	fetched  reservation

	// The feed's lock guards the rest.
	from      int64             // its first revision; 0 until that is known
	rules     int64             // the version of the access rules under which it has checked the interests
	opened    bool              // see client.Selection.Opened
	reached   int64             // it has brought all events up to this revision
	requested int64             // see reach
	refreshed time.Time         // see refresh
	early     []client.Revision // what it has brought as a successor; ascending, and counted in fetched
}

// startSource starts a source after a pause, at a revision or else after the present one.
func startSource(f *feed, c coverage, from int64, pause time.Duration) *source {
	ctx, cancel := context.WithCancel(context.Background())
	s := &source{coverage: c, stop: cancel, fetched: reservation{parent: &f.fetched}}
	time.AfterFunc(pause, func() { f.failed(s, s.run(ctx, f, from)) })
	return s
}

func (s *source) run(ctx context.Context, f *feed, from int64) error {
	var now permit
	var err error
	if from == 0 || f.who.user != "" {
		if now, err = f.status(ctx); err != nil {
			return err
		}
	}
	from = cmp.Or(from, now.revision+1)
	f.began(s, from)
	selection := client.Selection{Ranges: s.intervals(), PrevKV: s.prev, Progress: &s.progress, Opened: func() { f.opened(s) }}
	selection.Received = func(bytes int) error {
		if bytes > 0 && int(f.fetched.size())+bytes > min(maxSharedBytes, f.budget.feedShare()) {
			return errNotShared
		}
		s.fetched.add(int64(bytes))
		return nil
	}
	yield := func(list []client.Revision, upTo int64) error {
		f.received(s, list, upTo)
		from = upTo + 1
		return nil
	}
	if f.who.user == "" { // the replicas send it everything or nothing
		return f.c.FollowOf(ctx, from, selection, yield)
	}
	return underSameRules(ctx, now.rules, f.status, func(rules int64, confirm func(context.Context) error) error {
		if err := f.checkInterests(ctx, s, rules); err != nil {
			return err
		}
		selection.Confirm = confirm
		return f.c.FollowOf(ctx, from, selection, yield)
	})
}

// serves reports whether the source brings all events of an interest.
func (s *source) serves(in *interest) bool {
	return s.covers(in) && (in.rules.Load() >= s.rules || in.denied.Load())
}

// reach asks the replicas for progress up to a revision. Only one request is outstanding at a time, so
// any number of clients that ask cost the replicas no more than one. The feed calls it again after each answer.
func (s *source) reach(revision int64) {
	if revision > s.reached && s.requested <= s.reached {
		s.requested = revision
		s.progress.Request(revision)
	}
}

// refresh asks the replicas for their present revision, unless it has done so within a pause. The source may be nil.
func (s *source) refresh(pause time.Duration) {
	if s != nil && time.Since(s.refreshed) >= pause {
		s.refreshed = time.Now()
		s.progress.Request(0)
	}
}

// close ends the source, which may be nil.
func (s *source) close() {
	if s != nil {
		s.stop()
		s.fetched.release()
	}
}
