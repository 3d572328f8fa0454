package service

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/input"
)

// Names returns the sorted names of the release's methods and queries, and of the topics that have a rule.
func (s *Service) Names() (methods, queries, topics []string) {
	for _, name := range slices.Sorted(maps.Keys(s.endpoints)) {
		if e := s.endpoints.at(name, s.newest); e != nil && e.query {
			queries = append(queries, name)
		} else if e != nil {
			methods = append(methods, name)
		}
	}
	return methods, queries, slices.Sorted(maps.Keys(s.topics))
}

// CallJSON calls a method or query by name, for a command line or an HTTP front end. The request and the
// result are in JSON, and an empty request stands for the zero value. It fails with [ErrUnknownMethod] or
// [ErrMalformed], and sends nothing, if this release lacks the name or the request does not fit its type.
// If a method has run and its result has no JSON form, [client.Unknown] is true of the error.
func (s *Service) CallJSON(ctx context.Context, c *client.Client, name string, request []byte) (result []byte, err error) {
	e := s.endpoints.at(name, s.newest)
	if e == nil {
		return nil, fmt.Errorf("%q: %w", name, ErrUnknownMethod)
	}
	return e.callJSON(ctx, c, request)
}

func withJSON[Req, Res any](query bool, call func(context.Context, *client.Client, Req) (Res, error)) func(context.Context, *client.Client, []byte) ([]byte, error) {
	return func(ctx context.Context, c *client.Client, text []byte) ([]byte, error) {
		var request Req
		if err := decodeJSON(bytes.TrimSpace(text), &request); err != nil {
			if form, formErr := json.Marshal(new(Req)); formErr == nil {
				err = fmt.Errorf("%v; a request has the form %s", err, form)
			}
			return nil, fmt.Errorf("%w: %v", ErrMalformed, err)
		}
		result, err := call(ctx, c, request)
		if err != nil {
			return nil, err
		}
		if text, err = json.Marshal(result); err != nil && !query {
			err = tookEffect(fmt.Errorf("the call took effect, but its result has no JSON form: %w", err))
		}
		return text, err
	}
}

func decodeJSON[T any](text []byte, into *T) error {
	if len(text) == 0 {
		return nil
	}
	return input.DecodeJSON(bytes.NewReader(text), into)
}

// FollowJSON is [Topic.FollowWithProgress] by name, with values in JSON. The topic must be one of [Service.Names].
func (s *Service) FollowJSON(ctx context.Context, c *client.Client, topic string, from uint64) iter.Seq2[Event[json.RawMessage], error] {
	if t := s.topics.at(topic, s.newest); t != nil {
		return follow(ctx, c, topic, client.EventOptions{From: from, Progress: true}, t.toJSON)
	}
	return func(yield func(Event[json.RawMessage], error) bool) {
		yield(Event[json.RawMessage]{}, fmt.Errorf("%w: the service lets nobody follow a topic %q", client.ErrFollowRefused, topic))
	}
}
