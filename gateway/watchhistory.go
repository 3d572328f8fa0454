package gateway

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/async"
)

const (
	historyAge       = 10 * time.Second // for which a page is kept
	historyPageBytes = 256              // of a page, beside its keys and revisions
)

// historyCache lets the watchers of a feed share what they read from the cluster's history.
//
// After a restart of the gateway, all its clients resume their watches at once, mostly of the same keys and
// from about the same revision. So only one of them reads at a time, and the others take its page if that has
// their revision. One that starts earlier reads only up to the page.
//
// For example, A, B and C resume /pods/ at revisions 70, 72 and 60, and the feed's log begins at 100. A reads
// 70 to 99 while the others wait. B takes that page from 72 on. C reads 60 to 69, and then takes A's page.
//
// What a revision holds never changes, so a page cannot become stale.
type historyCache struct {
	mu      sync.Mutex
	memory  reservation
	reading map[historyKey]*historyPage   // bounded by the watchers
	pages   map[historyKey][]*historyPage // oldest first; none is empty
	order   []*historyPage                // all of them, oldest first
	expiry  *time.Timer                   // of order[0]
}

// historyKey is what watchers must have in common to share pages.
type historyKey struct {
	key, end string
	prev     bool
	rules    int64 // under which the user may read the keys; see watchrights.go
}

type historyPage struct {
	key  historyKey
	done chan struct{} // closed once the rest is set

	from, next int64             // it is complete for these revisions, without next
	list       []client.Revision // ascending
	size       int
	read       time.Time
}

func newHistoryCache(b *budget) *historyCache {
	return &historyCache{memory: reservation{parent: b}, reading: map[historyKey]*historyPage{}, pages: map[historyKey][]*historyPage{}}
}

func (p *historyPage) has(revision int64) bool { return p.from <= revision && revision < p.next }

// between returns the revisions from one that the page has, and the last that it speaks of.
func (p *historyPage) between(from, to int64) (list []client.Revision, upTo int64) {
	upTo = min(to, p.next-1)
	return p.list[indexOfRevision(p.list, from):indexOfRevision(p.list, upTo+1)], upTo
}

// indexOfRevision returns the index that a revision has in an ascending list, or would have.
func indexOfRevision(list []client.Revision, revision int64) int {
	at, _ := slices.BinarySearchFunc(list, revision, func(r client.Revision, n int64) int { return cmp.Compare(r.Number, n) })
	return at
}

// read is feed.read for the history. If no page has the first revision, it calls fetch, and keeps the
// result as long as the cache then has at most room bytes.
func (h *historyCache) read(ctx context.Context, key historyKey, from, to int64, room int,
	fetch func(to int64) (list []client.Revision, next int64, err error)) (_ []client.Revision, upTo int64, err error) {
	for {
		p, gapEnd, own := h.find(key, from, to)
		if own {
			p.list, p.next, err = fetch(gapEnd)
			if err != nil {
				p.list, p.next = nil, from
			}
			h.keep(p, room)
		}
		select {
		case <-p.done:
		case <-ctx.Done():
			return nil, from - 1, ctx.Err()
		}
		if own || p.has(from) {
			list, upTo := p.between(from, to)
			return list, upTo, err
		}
	}
}

// find returns a page that has a revision, or one that is being read, or else a new one that the caller must read up to gapEnd.
func (h *historyCache) find(key historyKey, from, to int64) (p *historyPage, gapEnd int64, own bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, p := range h.pages[key] {
		if p.has(from) {
			return p, 0, false
		} else if p.from > from {
			to = min(to, p.from-1)
		}
	}
	if p := h.reading[key]; p != nil {
		return p, 0, false
	}
	p = &historyPage{key: key, from: from, done: make(chan struct{})}
	h.reading[key] = p
	return p, to, true
}

// keep hands a page to the watchers that wait for it, and to later ones if it fits.
func (h *historyCache) keep(p *historyPage, room int) {
	p.size, p.read = historyPageBytes+len(p.key.key)+len(p.key.end)+sizeOfAll(p.list), time.Now()
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.reading, p.key)
	close(p.done)
	if p.next == p.from || p.size > room || h.memory.ended() {
		return
	}
	for int(h.memory.size())+p.size > room {
		h.dropOldest()
	}
	h.pages[p.key], h.order = append(h.pages[p.key], p), append(h.order, p)
	if h.memory.add(int64(p.size)); h.expiry == nil {
		h.expiry = time.AfterFunc(historyAge, h.expire)
	}
}

func (h *historyCache) dropOldest() {
	p := h.order[0]
	h.order[0], h.order = nil, h.order[1:]
	if h.pages[p.key] = slices.Delete(h.pages[p.key], 0, 1); len(h.pages[p.key]) == 0 {
		delete(h.pages, p.key)
	}
	h.memory.add(-int64(p.size))
}

func (h *historyCache) expire() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for len(h.order) > 0 && time.Since(h.order[0].read) >= historyAge {
		h.dropOldest()
	}
	if h.expiry = nil; len(h.order) > 0 {
		h.expiry = time.AfterFunc(historyAge-time.Since(h.order[0].read), h.expire)
	}
}

// close drops all pages, and keeps no more.
func (h *historyCache) close() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.expiry != nil {
		h.expiry.Stop()
	}
	h.order = nil
	clear(h.pages)
	h.memory.release()
}

// untilAnswered repeats a read while the cluster does not answer it in time, so that neither an outage nor overload ends a watch.
func untilAnswered(ctx context.Context, read func() error) (err error) {
	for range async.Attempts(ctx, leastFeedPause, mostFeedPause) {
		err = read()
		if e, ok := errors.AsType[*client.Error](err); !ok || e.Err != nil {
			break
		}
	}
	return err
}
