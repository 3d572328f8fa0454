package apps

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/kv"
)

// feed mirrors keys from one watch that stays open in the background.
type feed struct {
	name  string
	leave context.CancelFunc

	mu     sync.Mutex
	mirror model.Mirror
	ended  error         // why the watch has ended by itself
	news   chan struct{} // closed when one of those changes, and replaced unless it has ended
}

// openFeed runs a watch of keys that did not exist at the moment began.
func (r *Run) openFeed(name string, began model.Moment, watch func(context.Context, func(client.Revision) error) error) *feed {
	ctx, leave := context.WithCancel(r.background)
	f := &feed{name: name, leave: leave, mirror: model.Mirror{}, news: make(chan struct{})}
	r.tasks.Go(func() {
		err := watch(ctx, f.receive)
		if ctx.Err() != nil {
			return
		}
		err = fmt.Errorf("%s: %w", name, r.judgeWatchEnd(began, err))
		r.Note("feed", err)
		f.mu.Lock()
		defer f.mu.Unlock()
		f.ended = err
		close(f.news)
	})
	return f
}

func (f *feed) receive(r client.Revision) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	close(f.news)
	f.news = make(chan struct{})
	return f.mirror.Apply(r)
}

func (f *feed) state() (_ model.Mirror, news <-chan struct{}, ended error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return maps.Clone(f.mirror), f.news, f.ended
}

// expect waits for the event of an acknowledged put, and compares it unless a later one has followed.
func (f *feed) expect(ctx context.Context, key string, put kv.KV) error {
	for {
		mirror, news, ended := f.state()
		if mirror[key].Mod == put.Mod && put.Mod != 0 && mirror[key].Checksum != model.StateOf(put).Checksum {
			return model.Watches.Violated("%s has %+v for the put in revision %d", f.name, mirror[key], put.Mod)
		}
		if ended != nil || mirror[key].Mod >= put.Mod {
			return ended
		}
		select {
		case <-news:
		case <-ctx.Done():
			return model.Watches.Unmet("%s lacks revision %d", f.name, put.Mod)
		}
	}
}

// subscriber has a steady feed on each API of the shop. In each step, others come and go during a burst of writes.
// A feed that lacks a write stays, and so fails all later steps, the last one of the run included.
type subscriber struct {
	*shop
	feeds []*feed  // the steady ones first; none after one has ended
	keys  []string // of each feed
	last  kv.KV    // the write that they must still show; its revision is 0 if there is none
}

func (r *Run) feeds() Step { return (&subscriber{shop: r.shop}).step }

// subscribe watches a new key after a delay, from the revision after one that was read since began.
func (s *subscriber) subscribe(via api, began model.Moment, reached int64, delay time.Duration) {
	key := s.Unique("watched/")
	f := s.openFeed(fmt.Sprintf("the watch of %s through %v", key, via), began, func(ctx context.Context, yield func(client.Revision) error) error {
		async.Sleep(ctx, delay)
		return via.watch(ctx, key, reached+1, func(r client.Revision) error {
			if r.Number <= reached {
				return model.Watches.Violated("revision %d has come after revision %d", r.Number, reached)
			}
			reached = r.Number
			return yield(r)
		})
	})
	s.feeds, s.keys = append(s.feeds, f), append(s.keys, key)
}

func (s *subscriber) step(ctx context.Context) error {
	const writes, burstTime = 3, 15 * time.Millisecond
	if err := s.settle(ctx); err != nil {
		return err
	}
	began := model.Now()
	_, revision, err := s.read(ctx, "watched/none")
	if err != nil {
		return err
	}
	for _, via := range s.apis[len(s.feeds):] {
		s.subscribe(via, began, revision, 0)
	}
	for range 1 + rand.IntN(3) {
		s.subscribe(s.anyAPI(), began, revision, rand.N(burstTime))
	}
	for range writes {
		value := s.Unique("v")
		revision, _, err := s.write(ctx, value, s.keys...)
		if err != nil {
			return err
		}
		s.last = kv.KV{Value: []byte(value), Mod: revision}
	}
	return s.settle(ctx)
}

// settle waits until all feeds have the last write, and then leaves only the steady ones.
func (s *subscriber) settle(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	staying := min(len(s.apis), len(s.feeds))
	for i, f := range s.feeds {
		if err = f.expect(ctx, s.keys[i], s.last); errors.As(err, new(model.Unmet)) {
			return err
		}
		if err != nil {
			staying = 0
			break
		}
	}
	for _, f := range s.feeds[staying:] {
		f.leave()
	}
	s.feeds, s.keys, s.last = s.feeds[:staying], s.keys[:staying], kv.KV{}
	return err
}
