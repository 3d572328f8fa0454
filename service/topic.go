package service

import (
	"context"
	"encoding/json"
	"fmt"
	"iter"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/machine"
)

// Topic is a stream of events that handlers emit and clients follow.
type Topic[T any] struct{ values valueCodec[T] }

// Event is one value of a [Topic].
type Event[T any] struct {
	// Position orders the events of all topics in a keyspace. Positions rise, and leave numbers out.
	Position uint64 `json:"position"`
	Value    T      `json:"value"`
	// Progress marks an item of [Topic.FollowWithProgress] that is no event, and has no value.
	Progress bool `json:"progress,omitzero"`
}

// NewTopic declares a topic. Its name is part of the stored events, so it must never change.
func NewTopic[T any](name string) Topic[T] { return Topic[T]{newValueCodec[T](name)} }

// Allow says who may follow the topic, including its past events. By default nobody may. The rule must
// be cheap. It is asked again when the state that it has read changes.
func (t Topic[T]) Allow(s *Service, rule func(v View) bool) {
	name := t.values.name
	s.topics.register(s, name, &topicRule{accessRule{handler{name: name}, rule}, func(value []byte) (json.RawMessage, error) {
		decoded, err := t.values.Decode(value)
		if err != nil {
			return nil, err
		}
		return json.Marshal(decoded)
	}})
}

type topicRule struct {
	accessRule
	toJSON func(value []byte) (json.RawMessage, error)
}

// Emit adds an event, which followers see if the handler succeeds. See also [Service.KeepEvents].
func (t Topic[T]) Emit(tx *Tx, value T) {
	tx.takePosition(event{t.values.name, t.values.encode(tx.state(), value, machine.MaxEventBytes)})
}

// Follow yields the topic's events in c's keyspace, from a position on, and then waits for more. No event
// is false, missing, repeated or out of order, even while f replicas lie. Pass 1 for all events ever emitted,
// 0 for only those after Follow returns, and an event's Position+1 to resume after it.
//
// An error ends the sequence. It is [client.ErrFollowRefused] if [Topic.Allow] does not admit the client,
// and a [*client.EventsLostError] if the events have expired or a restore has replaced them. Then read
// the state again with [Query.CallWithPosition], and follow from there.
func (t Topic[T]) Follow(ctx context.Context, c *client.Client, from uint64) iter.Seq2[Event[T], error] {
	return follow(ctx, c, t.values.name, client.EventOptions{From: from}, t.values.Decode)
}

// FollowWithProgress is Follow for a topic that may be silent for longer than events are kept. Other topics'
// events expire meanwhile, so the position of its last event becomes too old to resume from. The sequence
// therefore also has items with Progress set, which say that the topic has no event up to their Position.
// Store those positions too.
func (t Topic[T]) FollowWithProgress(ctx context.Context, c *client.Client, from uint64) iter.Seq2[Event[T], error] {
	return follow(ctx, c, t.values.name, client.EventOptions{From: from, Progress: true}, t.values.Decode)
}

func follow[T any](ctx context.Context, c *client.Client, topic string, o client.EventOptions, decode func([]byte) (T, error)) iter.Seq2[Event[T], error] {
	o.Topics = []string{topic}
	events := c.Events(ctx, o) // position 0 means now, and not when the loop begins
	return func(yield func(Event[T], error) bool) {
		for e, err := range events {
			item := Event[T]{Position: e.Position, Progress: err == nil && e.Topic == ""}
			if err == nil && !item.Progress {
				if item.Value, err = decode(e.Value); err != nil {
					err = fmt.Errorf("event %d of topic %q is not of the declared type: %w", e.Position, topic, err)
				}
			}
			if !yield(item, err) || err != nil {
				return
			}
		}
	}
}
