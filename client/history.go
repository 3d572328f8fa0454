package client

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/tagma-db/tagma/internal/state/changes"
	"github.com/tagma-db/tagma/internal/state/subscription"
	"github.com/tagma-db/tagma/kv"
)

// Selection says which changes to read.
type Selection struct {
	Keys   kv.Interval // the zero value means all keys
	PrevKV bool        // include each key's previous value
	// Received, if not nil, is told the size of each page of events, and ends the call by
	// returning an error. A revision is returned whole, however many pages it has.
	Received func(bytes int) error

	// Ranges, unless it is empty, takes the place of Keys. They may overlap, and each event comes
	// once. Within a revision, only the events of one range are sure to keep their order.
	Ranges []kv.Interval
	// Progress, if not nil, lets the caller of FollowOf ask for the revision of a quiet watch.
	Progress *Progress
	// Opened, if not nil, is called by FollowOf whenever the replicas have begun to push the changes.
	// From then on a compaction cannot end a watch that keeps up. If they do not begin to, for example
	// because the client uses a coordinator, it is called once the watch has settled for reading.
	Opened func()
	// Confirm, if not nil, is called by FollowOf each time the replicas have applied the user's permissions
	// anew, which leaves out the keys that the user may not read at that moment. The call precedes the
	// yield of those changes, so a caller that must not miss any can check that the access rules are the
	// same as before. An error ends FollowOf.
	Confirm func(context.Context) error

	merged []changes.Span // caches spans
	since  int64          // unless 0, RevisionsOf leaves out the changes that are dated before this second
}

func (s *Selection) opened() {
	if s.Opened != nil {
		s.Opened()
	}
}

func (s *Selection) confirm(ctx context.Context) error {
	if s.Confirm == nil {
		return nil
	}
	return s.Confirm(ctx)
}

// spans returns the selected keys as a merged list.
func (s *Selection) spans() []changes.Span {
	if s.merged != nil {
		return s.merged
	}
	spans := []changes.Span{{}}
	if len(s.Ranges) > 0 {
		spans = make([]changes.Span, len(s.Ranges))
		for i, r := range s.Ranges {
			spans[i] = changes.SpanOf(r.Key, r.End)
		}
	} else if len(s.Keys.Key)+len(s.Keys.End) > 0 {
		spans[0] = changes.SpanOf(s.Keys.Key, s.Keys.End)
	}
	s.merged = append([]changes.Span{}, changes.Merge(spans)...)
	return s.merged
}

// cover returns at most count intervals that have all selected keys.
func (s *Selection) cover(count int) []kv.Interval {
	if len(s.Ranges) == 0 {
		return []kv.Interval{s.Keys}
	}
	var intervals []kv.Interval
	for _, span := range changes.Widen(s.spans(), count, kv.MaxKey) {
		key, end := span.Interval()
		intervals = append(intervals, kv.Interval{Key: key, End: end})
	}
	if len(intervals) == 0 {
		return s.Ranges[:1] // all are empty
	}
	return intervals
}

// hull returns one interval that has all selected keys.
func (s *Selection) hull() kv.Interval { return s.cover(1)[0] }

// revisionList collects the selected events by revision.
type revisionList struct {
	list []Revision
	size int // of the events since the last report
}

func (l *revisionList) add(s *Selection, e kv.Event) {
	if !changes.Contain(s.spans(), e.KV.Key) || (Moment{Before: s.since}).Has(&e) {
		return
	}
	if s.since != 0 { // only that has asked for it
		e.Writer = nil
	}
	if n := len(l.list); n == 0 || l.list[n-1].Number != e.KV.Mod {
		l.list = append(l.list, Revision{Number: e.KV.Mod})
	}
	last := &l.list[len(l.list)-1]
	last.Events = append(last.Events, e)
	l.size += pairSize(&e.KV) + pairSize(e.Prev)
}

// report tells Selection.Received of the events since the last call.
func (l *revisionList) report(s *Selection) error {
	size := l.size
	if l.size = 0; s.Received == nil {
		return nil
	}
	return s.Received(size)
}

// RevisionsOf is [Client.Revisions] for a selection. The replicas
// select the keys, so the changes of other keys cost little or nothing.
func (c *Client) RevisionsOf(ctx context.Context, from, to int64, s Selection) (list []Revision, next int64, err error) {
	list, err = follow(c, func(c *Client) (list []Revision, err error) { // a revision comes whole from one shard
		list, next, err = c.revisionsOfRanges(ctx, from, to, &s)
		return list, err
	})
	return list, next, err
}

// Reading one range costs a search of its keys. So the changes of a few revisions are read at once
// for all ranges, and a longer history is read for at most maxReadRanges, which are widened to fit.
const (
	fewRevisions  = 256
	maxReadRanges = 8
)

func (c *Client) revisionsOfRanges(ctx context.Context, from, to int64, s *Selection) ([]Revision, int64, error) {
	intervals := s.cover(maxReadRanges)
	if len(intervals) == 1 || to-from < fewRevisions {
		intervals = []kv.Interval{s.hull()}
	}
	list, next, err := c.revisionsOfEach(ctx, from, to, intervals, s)
	if errors.Is(err, kv.CodeNoRight) && len(s.spans()) > len(intervals) { // perhaps only for the keys between the ranges
		return c.revisionsOfEach(ctx, from, to, s.cover(subscription.MaxRanges), s)
	}
	return list, next, err
}

// revisionsOfEach reads the changes of disjoint intervals at the same time.
func (c *Client) revisionsOfEach(ctx context.Context, from, to int64, intervals []kv.Interval, s *Selection) ([]Revision, int64, error) {
	if len(intervals) == 1 {
		return c.revisionsOf(ctx, from, to, intervals[0], s)
	}
	lists, nexts, errs := make([][]Revision, len(intervals)), make([]int64, len(intervals)), make([]error, len(intervals))
	var reading sync.WaitGroup
	var reporting sync.Mutex
	for i, keys := range intervals {
		part := *s
		part.merged = append([]changes.Span{}, changes.Intersect(s.spans(), []changes.Span{changes.SpanOf(keys.Key, keys.End)})...)
		if s.Received != nil {
			part.Received = func(bytes int) error {
				reporting.Lock()
				defer reporting.Unlock()
				return s.Received(bytes)
			}
		}
		reading.Go(func() { lists[i], nexts[i], errs[i] = c.revisionsOf(ctx, from, to, keys, &part) })
	}
	reading.Wait()
	if err := cmp.Or(errs...); err != nil {
		return nil, from, err
	}
	next := slices.Min(nexts)
	return mergeRevisions(slices.Concat(lists...), next), next, nil
}

// mergeRevisions sorts the revisions below next, and joins those with the same number.
func mergeRevisions(all []Revision, next int64) (list []Revision) {
	slices.SortStableFunc(all, func(a, b Revision) int { return cmp.Compare(a.Number, b.Number) })
	for _, r := range all {
		switch last := len(list) - 1; {
		case r.Number >= next:
		case last >= 0 && list[last].Number == r.Number:
			list[last].Events = append(list[last].Events, r.Events...)
		default:
			list = append(list, r)
		}
	}
	return list
}

// revisionsOf reads the changes of an interval, and returns those that are selected.
func (c *Client) revisionsOf(ctx context.Context, from, to int64, keys kv.Interval, s *Selection) (_ []Revision, next int64, _ error) {
	var found revisionList
	op := kv.Changes{From: kv.Position{Revision: from}, To: to, PrevKV: s.PrevKV, Writers: s.since != 0}
	next, err := c.changesOfSome(ctx, op, keys, func(events []kv.Event) error {
		for _, e := range events {
			found.add(s, e)
		}
		return found.report(s)
	})
	if err != nil {
		return nil, from, err
	}
	return found.list, next, nil
}

// changesOfSome yields pages until one ends with a revision, and returns the next revision. They may include the events of other keys.
func (c *Client) changesOfSome(ctx context.Context, op kv.Changes, keys kv.Interval, yield func([]kv.Event) error) (next int64, _ error) {
	var pages pager
	for {
		if op.From.Sub == 0 { // only the rest of a revision is fixed
			pages = pager{c: c}
		}
		reply, err := pages.changes(ctx, op, keys)
		if err != nil {
			return 0, err
		}
		if reply.Next == op.From && op.From.Revision <= op.To { // the replicas are still recording a large delete
			if !c.conn.Router.Rest(ctx) {
				return 0, Refuse("read again", "cancelled while the replicas were recording a large delete")
			}
			continue
		}
		if err := yield(reply.Events); err != nil {
			return 0, err
		}
		if reply.Next.Sub == 0 {
			return reply.Next.Revision, nil
		}
		op.From, op.To = reply.Next, reply.Next.Revision // the rest of it, and no other
	}
}

// changesOp returns the operation that reads the changes of some keys, or of all if the replicas cannot select those.
func changesOp(op kv.Changes, keys kv.Interval) kv.Op {
	if len(keys.Key) > 0 && max(len(keys.Key), len(keys.End)) <= kv.MaxKey {
		return kv.KeyChanges{Changes: op, Keys: keys}
	}
	return op
}

// readsHistory reports whether an operation reads the changes of at least one revision. As an indexed
// read, a long one then runs beside the consensus loop, and a replica searches once for all who ask.
func readsHistory(op kv.Op) bool {
	switch some := op.(type) {
	case kv.KeyChanges:
		op = some.Changes
	case kv.ChangeLog:
		return some.From.Revision <= some.To
	}
	all, ok := op.(kv.Changes)
	return ok && all.From.Revision <= all.To
}

// changes reads one page, which may include the events of other keys.
func (p *pager) changes(ctx context.Context, op kv.Changes, keys kv.Interval) (kv.ChangesReply, error) {
	reply, _, err := replyOf[kv.ChangesReply](p.read(ctx, changesOp(op, keys), op.From.Sub > 0))
	if op.Writers && errors.Is(err, kv.CodeMalformed) { // the group is not upgraded yet, so no change up to op.To has a writer
		op.Writers = false
		return p.changes(ctx, op, keys)
	}
	if op.PrevKV && len(reply.Events) == 1 {
		err = p.c.completePrev(ctx, &reply.Events[0])
	}
	return reply, err
}

// completePrev reads a previous pair that did not fit one reply together with its event.
func (c *Client) completePrev(ctx context.Context, e *kv.Event) error {
	if e.Prev != nil || !e.Deleted && e.KV.Version == 1 {
		return nil
	}
	found, _, err := replyOf[kv.RangeReply](c.readPage(ctx, kv.Range{Interval: kv.Interval{Key: e.KV.Key}, Revision: e.KV.Mod - 1}, true))
	if len(found.KVs) > 0 {
		e.Prev = &found.KVs[0]
	}
	if errors.Is(err, kv.CodeCompacted) {
		return nil
	}
	return err
}
