package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/internal/state/changes"
	"github.com/tagma-db/tagma/internal/state/events"
	"github.com/tagma-db/tagma/internal/state/subscription"
	"github.com/tagma-db/tagma/machine"
)

// EventOptions are the settings of [Client.Events].
type EventOptions struct {
	Topics []string // 1 to 128 exact names
	From   uint64   // first position to report; 0 means the first after the call of Events
	// Progress adds items whose Topic is empty. They say that the topics have no further event up to their
	// Position, and come about every five seconds while other events do. A follower of a rare topic that
	// stores these positions too stays ahead of compaction.
	Progress bool
}

// ErrFollowRefused is within the Error of a follower to which the machine's MayFollow refuses a topic.
var ErrFollowRefused = errors.New("the machine does not let this client key follow the topic")

// EventsLostError is within the Error of a follower that cannot go on without a break. Either its next
// position has been compacted, or a restore, a recovery or a deletion of the keyspace has replaced the history
// that it has seen. What it has built from earlier events may then be wrong. It should read the state
// again with [Client.ReadVersioned], and follow from the version after that.
type EventsLostError struct {
	Next uint64 // the position from which a follower that accepts the loss can go on
}

// Error implements error.
func (e *EventsLostError) Error() string {
	return fmt.Sprintf("the events before position %d are compacted, or belong to a history that was replaced", e.Next)
}

// Events returns the events of some topics of a [machine.Publisher], each once and in the order of
// their positions. Although f replicas may lie, none is false and none is missing. It waits through
// outages and needs no closing. To resume later, store the last position, and pass the next as From.
//
// Unless the caller leaves the loop, the last item is an error: ctx.Err() when ctx ends, or an [Error],
// which may wrap an [*EventsLostError], [ErrFollowRefused] or [ErrDenied].
func (c *Client) Events(ctx context.Context, o EventOptions) iter.Seq2[machine.Event, error] {
	topics := slices.Compact(slices.Sorted(slices.Values(o.Topics)))
	var startErr error
	if _, ok := events.DecodeQuery(events.Query{From: o.From, Topics: topics}.Encode()); !ok {
		startErr = Refuse("correct the EventOptions", "a follower needs 1 to %d topics of 1 to %d bytes, and a position of at most 2^62",
			events.MaxTopics, machine.MaxTopicBytes)
	} else if o.From == 0 {
		var now events.Answer
		now, _, startErr = c.askPublisher(c.soon(ctx), &conn.Call{Op: events.Query{Topics: topics}.Encode()})
		o.From = now.Through + 1
	}
	return func(yield func(machine.Event, error) bool) {
		err := startErr
		if err == nil {
			feed := &eventFeed{c: c, topics: topics, progress: o.Progress, yield: func(e machine.Event) error {
				if ctx.Err() != nil {
					return ctx.Err()
				} else if !yield(e, nil) {
					return errStopped
				}
				return nil
			}}
			err = feed.follow(ctx, o.From)
		}
		if err != errStopped {
			yield(machine.Event{}, cmp.Or(ctx.Err(), err))
		}
	}
}

// ReadVersioned is [Client.Read] for a [machine.Publisher], and also returns the version of the keyspace
// at which the result was read. The result reflects exactly the writes up to that version, which include
// all that were acknowledged before the call. So [Client.Events] from version+1 misses no event and repeats none.
//
// Any write to the keyspace changes the answer, so under load this read is ordered more often than Read is.
func (c *Client) ReadVersioned(ctx context.Context, op []byte) (result []byte, version uint64, err error) {
	a, _, err := c.askPublisher(ctx, &conn.Call{Op: events.VersionedRead(op), Query: true})
	return a.Result, a.Through, err
}

// AwaitVersion waits until the version of a [machine.Reader]'s keyspace is above after. It returns a
// higher number that f+1 replicas have reached, so a read that follows sees at least that version.
// It waits through outages, and ends with ctx.Err(), or with an [Error] such as [ErrDenied] or [ErrRolledBack].
func (c *Client) AwaitVersion(ctx context.Context, after uint64) (version uint64, err error) {
	reached, err := c.beyond(ctx, int64(min(after, subscription.MaxFrom)))
	return uint64(reached), err
}

// askPublisher runs an operation of package events. reached is a version that the keyspace has reached, or 0.
func (c *Client) askPublisher(ctx context.Context, k *conn.Call) (_ events.Answer, reached uint64, _ error) {
	k.Read = true
	out := c.current().conn.Do(ctx, k)
	if out.Err != nil {
		return events.Answer{}, 0, out.Err
	}
	a, ok := events.DecodeAnswer(out.Result)
	switch {
	case !ok:
		out.Err = Refuse("use a machine.Publisher, and enable the machine version that has its EventLog",
			"%w: the cluster's machine publishes no events, or the result is too long", errors.ErrUnsupported)
	case a.Status == events.Malformed:
		out.Err = Refuse("send it with Client.Do", "the machine's Read does not accept the operation")
	case a.Status == events.Refused:
		out.Err = Refuse("use a client key that the service allows", "%w %q", ErrFollowRefused, a.Result)
	case a.Status == events.Lost:
		out.Err = eventsLost(a.Through)
	default:
		return a, out.Version, nil
	}
	return events.Answer{}, 0, out.Err
}

func eventsLost(through uint64) error {
	return Refuse("read the state again, and follow from the version after that of the read", "%w", &EventsLostError{Next: through + 1})
}

// eventFeed is the feed of a machine.Publisher, whose revisions are the positions of its events.
type eventFeed struct {
	c        *Client
	topics   []string // see events.Query
	progress bool
	yield    func(machine.Event) error
	next     uint64 // the first position that it has not delivered
}

// follow returns the error that ends the follower.
func (e *eventFeed) follow(ctx context.Context, from uint64) error {
	e.next = from
	err := e.c.followOf(ctx, follower{from: int64(from), events: e, periodic: e.progress})
	for e.next == 1 && errors.Is(err, ErrRolledBack) { // it has seen nothing that could have been replaced
		err = e.c.followOf(ctx, follower{from: 1, events: e, periodic: e.progress})
	}
	if !errors.Is(err, ErrRolledBack) {
		return err
	}
	// The operators may have chosen not to skip versions, and then the log cannot tell what was lost.
	_, _, err = e.ask(ctx, events.Query{From: e.next})
	return cmp.Or(err, eventsLost(e.next-1))
}

// ask waits through outages.
func (e *eventFeed) ask(ctx context.Context, q events.Query) (a events.Answer, reached uint64, err error) {
	q.Topics = e.topics
	for {
		a, reached, err = e.c.askPublisher(e.c.soon(ctx), &conn.Call{Op: q.Encode()})
		if !unanswered(err) || !e.c.conn.Router.Rest(ctx) {
			return a, reached, err
		}
	}
}

// begin always reads, because a subscription would wait for a position that only a replaced history has reached.
func (e *eventFeed) begin(ctx context.Context, from int64) (reached int64, err error) {
	_, version, err := e.ask(ctx, events.Query{From: uint64(from)})
	return int64(version), err
}

func (e *eventFeed) opening(from int64) ([]byte, []changes.Span) {
	q := events.Query{From: uint64(from), Topics: e.topics}
	return q.Encode(), q.Spans()
}

func (e *eventFeed) pushed(list []changes.Event, upTo int64) (delivery, error) {
	page := make([]machine.Event, len(list))
	for i, change := range list {
		page[i] = events.EventOf(change)
	}
	return e.delivery(page, uint64(upTo)), nil
}

func (e *eventFeed) read(ctx context.Context, from, to int64) (_ delivery, next int64, _ error) {
	q := events.Query{From: uint64(from), To: uint64(to), Topics: e.topics}
	a, _, err := e.c.askPublisher(e.c.soon(ctx), &conn.Call{Op: q.Encode(), Page: to-from >= farBehind})
	return e.delivery(a.Events, a.Through), int64(a.Through) + 1, err
}

func (e *eventFeed) delivery(page []machine.Event, upTo uint64) delivery {
	if e.progress && (len(page) == 0 || page[len(page)-1].Position < upTo) {
		page = append(page, machine.Event{Position: upTo})
	}
	return func() error {
		e.next = upTo + 1
		for _, event := range page {
			if err := e.yield(event); err != nil {
				return err
			}
		}
		return nil
	}
}
