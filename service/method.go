package service

import (
	"context"
	"errors"
	"fmt"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/outcome"
	"github.com/tagma-db/tagma/service/internal/typed"
)

// Method is an operation that may write. Use struct{} for a request or result without content.
type Method[Req, Res any] struct {
	signature[Req, Res]
}

// NewMethod declares a method. Its name must differ from those of the service's other methods and queries.
func NewMethod[Req, Res any](name string) Method[Req, Res] {
	return Method[Req, Res]{newSignature[Req, Res](name)}
}

// Handle registers the method's handler. Any client of the keyspace can send any request, so the handler
// must check it. If it returns an error, its writes are discarded, and the caller gets the [Error].
// A nil handler retires the method; see [Service.Since].
func (m Method[Req, Res]) Handle(s *Service, f func(tx *Tx, request Req) (Res, error)) {
	s.endpoints.register(s, m.name, m.endpoint(false, maxMethodResultBytes, f, m.Call))
}

// Call runs the method in c's keyspace, at most once, and returns the result that f+1 replicas agree on.
//
// If a reply is lost, Call finds out whether the method has run, and returns its result or tries again.
// It goes on for as long as ctx allows, or for a minute if ctx has no deadline. [client.Unknown] is true of
// the error if Call has not found out by then, or cannot: the client was closed or denied access, or its clock
// is minutes away from the keyspace's. It is also true if the method has run, and its result cannot be decoded.
// Any other error means that the call has had no effect and never will.
//
// A restore or deletion of the keyspace discards the records of calls with their effects. A call from the
// minute before it may then still run, once, on the new state.
//
// When the disk or the keyspace's quota is full, only a call that frees more space than it takes succeeds,
// or one whose handler calls [Tx.UseReserve]. Others fail with [client.ErrNoSpace].
func (m Method[Req, Res]) Call(ctx context.Context, c *client.Client, request Req) (result Res, err error) {
	op, err := m.operation(opCallOnce, request)
	if err != nil {
		return result, err
	}
	answer, err := callOnce(ctx, c.Do, op)
	ran := err == nil && len(answer) > 0 && status(answer[0]) == statusOK
	if result, err = m.answer(answer, err); err != nil && ran {
		err = tookEffect(err)
	}
	return result, err
}

// tookEffect marks an error about the result of a method that has run, so that no caller takes it for a refusal.
func tookEffect(err error) error {
	return &advice.Error{Outcome: client.OutcomeUnknown, Cause: err.Error(), Next: "do not repeat the call", Err: errors.Join(err, outcome.ErrIncomplete)}
}

// Encode returns the operation of a request, for a simulation's generator or for [Service.Execute].
// Unlike those of Call, it has no ID.
func (m Method[Req, Res]) Encode(request Req) []byte { return m.encode(opCall, request) }

// Decode returns the result or the error in the answer to such an operation. An answer does not name
// its operation, so that of another one may decode too, with zero for the fields that it lacks.
func (m Method[Req, Res]) Decode(answer []byte) (Res, error) { return m.answer(answer, nil) }

// Query is an operation that only reads. It normally takes one round trip and no disk write.
type Query[Req, Res any] struct {
	signature[Req, Res]
}

// NewQuery declares a query. Its name must differ from those of the service's other methods and queries.
func NewQuery[Req, Res any](name string) Query[Req, Res] {
	return Query[Req, Res]{newSignature[Req, Res](name)}
}

// Handle registers the query's handler, which may run on several goroutines at once, and beside other handlers.
// A nil handler retires the query; see [Service.Since].
func (q Query[Req, Res]) Handle(s *Service, f func(v View, request Req) (Res, error)) {
	var readOnly func(*Tx, Req) (Res, error)
	if f != nil {
		readOnly = func(tx *Tx, request Req) (Res, error) { return f(tx.state(), request) }
	}
	s.endpoints.register(s, q.name, q.endpoint(true, maxQueryResultBytes, readOnly, q.Call))
}

// AllowProofs says who may get proofs of the query with [Query.CallVerified]. By default nobody may,
// because a proof reveals every entry that the handler reads, and not only its result.
func (q Query[Req, Res]) AllowProofs(s *Service, rule func(v View) bool) {
	s.proofRules.register(s, q.name, &accessRule{handler{name: q.name}, rule})
}

// Call runs the query in c's keyspace. The result is linearizable.
func (q Query[Req, Res]) Call(ctx context.Context, c *client.Client, request Req) (result Res, err error) {
	op, err := q.operation(opQuery, request)
	if err != nil {
		return result, err
	}
	return q.answer(c.ControlPlane().ReadQuery(ctx, op.encode()))
}

// CallWithPosition is Call that also returns the keyspace's position. The result reflects exactly the
// events up to that position, so [Topic.Follow] from position+1 continues it.
func (q Query[Req, Res]) CallWithPosition(ctx context.Context, c *client.Client, request Req) (result Res, position uint64, err error) {
	op, err := q.operation(opQuery, request)
	if err != nil {
		return result, 0, err
	}
	answer, position, err := c.ReadVersioned(ctx, op.encode())
	result, err = q.answer(answer, err)
	return result, position, err
}

// CallVerified reads from one replica with a proof, as [client.Client.ReadVerified] does, and can return
// a receipt. The client runs the query's handler on the proven entries, so s must be a release that has the
// version in force. Without the right of [Query.AllowProofs], it reads by quorum unless o requires a proof.
func (q Query[Req, Res]) CallVerified(ctx context.Context, c *client.Client, s *Service, request Req, o client.VerifyOptions) (result Res, v client.Verification, err error) {
	op, err := q.operation(opQuery, request)
	if err != nil {
		return result, v, err
	}
	answer, v, err := c.ReadVerified(ctx, s, op.encode(), o)
	result, err = q.answer(answer, err)
	return result, v, err
}

// FromReceipt returns the request and the result in a receipt that [client.VerifyReceipt] has checked.
// If the receipt proves a refusal, that is the error. It also fails for the receipt of another query.
// The receipt's author has chosen the request and the caller, so check that they are the ones you care about.
func (q Query[Req, Res]) FromReceipt(r *client.Receipt) (request Req, result Res, err error) {
	op, ok := decodeOperation(r.Call.Op)
	if ok = ok && op.kind == opQuery && string(op.name) == q.name; ok {
		request, err = q.request.DecodeExact(op.request, typed.AllFields)
	}
	if !ok || err != nil {
		return request, result, client.Refuse("ask for a receipt of that query", "%w: it is not of the query %q", client.ErrInvalidReceipt, q.name)
	}
	result, err = q.Decode(r.Result)
	return request, result, err
}

// Encode returns the operation of a request, for a simulation's generator or for [Service.Execute].
func (q Query[Req, Res]) Encode(request Req) []byte { return q.encode(opQuery, request) }

// Decode returns the result or the error in the answer to such an operation. An answer does not name
// its operation, so that of another one may decode too, with zero for the fields that it lacks.
func (q Query[Req, Res]) Decode(answer []byte) (Res, error) { return q.answer(answer, nil) }

// signature is what methods and queries have in common.
type signature[Req, Res any] struct {
	name      string
	nameBytes []byte
	request   valueCodec[Req]
	result    valueCodec[Res]
}

func newSignature[Req, Res any](name string) signature[Req, Res] {
	return signature[Req, Res]{name, []byte(name), newValueCodec[Req](name), newValueCodec[Res](name)}
}

// endpoint is a registered method or query without its types.
type endpoint struct {
	handler
	query    bool
	serve    func(tx *Tx, request []byte) (answer []byte, err error)
	callJSON func(ctx context.Context, c *client.Client, request []byte) (result []byte, err error)

	decodedSize func(request []byte, version int) (bytes int, ok bool)
}

func (s signature[Req, Res]) endpoint(query bool, maxResultBytes int, f func(*Tx, Req) (Res, error),
	call func(context.Context, *client.Client, Req) (Res, error)) *endpoint {
	if f == nil {
		return nil
	}
	serve := func(tx *Tx, encoded []byte) ([]byte, error) {
		request, err := s.request.DecodeExact(encoded, tx.version)
		if err != nil {
			return nil, ErrMalformed
		}
		result, err := f(tx, request)
		if err != nil {
			return nil, err
		}
		return s.result.appendTo(append(make([]byte, 0, 16), byte(statusOK)), tx.state(), result, maxResultBytes), nil
	}
	return &endpoint{handler{name: s.name}, query, serve, withJSON(query, call), s.request.DecodedSize}
}

func (s signature[Req, Res]) operation(kind opKind, request Req) (operation, error) {
	encoded, err := s.request.Encode(request, typed.AllFields)
	if err != nil {
		err = fmt.Errorf("%w: %v", ErrTooLarge, err)
	}
	return operation{kind: kind, name: s.nameBytes, request: encoded}, err
}

// encode leaves out a request that it cannot encode, so that the service refuses the operation.
func (s signature[Req, Res]) encode(kind opKind, request Req) []byte {
	op, _ := s.operation(kind, request)
	return op.encode()
}

var errNotAService = errors.New("the answer is not that of a service; check that the client's directory belongs to the right cluster")

// answer decodes what the client has returned.
func (s signature[Req, Res]) answer(answer []byte, err error) (Res, error) {
	var none Res
	switch {
	case err != nil:
		return none, err
	case len(answer) > 1 && status(answer[0]) == statusError:
		return none, Error(answer[1:])
	case len(answer) == 0 || status(answer[0]) != statusOK:
		return none, errNotAService
	}
	result, err := s.result.Decode(answer[1:])
	if err != nil {
		return none, fmt.Errorf("%q has run, but its result is not of type %T: %w", s.name, none, err)
	}
	return result, nil
}
