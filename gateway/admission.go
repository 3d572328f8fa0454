package gateway

import (
	"container/list"
	"context"
	"errors"
	"slices"
	"sync"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/tap"

	"github.com/tagma-db/tagma/gateway/internal/footprint"
	"github.com/tagma-db/tagma/internal/base/memory"
)

// limit is a reason to refuse a call.
type limit int

const (
	memoryLimit limit = iota
	connectionLimit
	loginLimit
	tokenLimit
	limits
)

var limitNames = [limits]struct{ label, text, next string }{
	memoryLimit: {"memory", "the gateway has reached its memory limit (--max-memory)", "raise --max-memory, or add gateways"},
	connectionLimit: {"connections", "the gateway has reached its connection limit (--max-connections or --max-client-connections), or has no memory or files for more connections",
		"raise those flags if you have set them, and otherwise --max-memory or `ulimit -n`; or add gateways"},
	loginLimit: {"logins", "the gateway's queue of logins is full", "have clients reuse their tokens, or add gateways"},
	tokenLimit: {"tokens", "the gateway has no room for more tokens, so some expire five minutes after their login even if they are in use",
		"have clients reuse their tokens, or raise --max-memory"},
}

func (l limit) String() string { return limitNames[l].text }

// Error makes a limit the error of a call that it has refused, and that was not executed.
func (l limit) Error() string { return l.String() }

// GRPCStatus is what etcd's clients know as a refusal under overload.
func (limit) GRPCStatus() *status.Status {
	return status.Convert(rpctypes.ErrGRPCRequestTooManyRequests)
}

const errNoMemory = memoryLimit

// limitKey is the trailer or header that names the limit. etcd's clients know "too many
// requests" by its exact text, so the error itself cannot.
const limitKey = "tagma-limit"

// maxDirectUploads bounds the requests that are received in a way that cannot be aborted.
const maxDirectUploads = 16

// admission refuses calls when memory is short, before anything of them is done. That
// includes requests that are still arriving: their size is unknown when they begin, and a
// burst of them would otherwise get its connection closed.
type admission struct {
	table  *connectionTable
	unary  map[string]bool // by full method name; constant once the server runs
	direct chan struct{}   // holds a token for each upload that cannot be aborted
}

func newAdmission(t *connectionTable) *admission {
	return &admission{table: t, unary: map[string]bool{}, direct: make(chan struct{}, min(1+t.budget.limit/16/maxRequest, maxDirectUploads))}
}

// refuse returns the error for a unary call.
func (a *admission) refuse(ctx context.Context, l limit) error {
	a.table.refuse(l)
	return l.tell(ctx)
}

// tell names the limit in a call's trailer, and returns the call's error.
func (l limit) tell(ctx context.Context) error {
	_ = grpc.SetTrailer(ctx, metadata.Pairs(limitKey, l.String())) // fails only if the call has ended
	method, _ := grpc.Method(ctx)
	return l.errorFor(method)
}

// errorFor returns the refusal of a method. etcd's clients reopen a stream only after the code Unavailable.
func (l limit) errorFor(method string) error {
	if openEnded(method) {
		return status.Errorf(codes.Unavailable, "%v: %v", rpctypes.ErrTooManyRequests, l)
	}
	return rpctypes.ErrGRPCRequestTooManyRequests
}

type streamIDKey struct{}

// admitStream implements tap.ServerInHandle. It also reserves a call's metadata, of which
// header compression can send 4 KiB in one byte.
func (a *admission) admitStream(ctx context.Context, call *tap.Info) (context.Context, error) {
	headers := -memory.Allowance
	for name, values := range call.Header { //order-free: a sum
		for _, value := range values {
			headers += footprint.HeaderField(len(name) + len(value))
		}
	}
	if headers <= 0 && a.unary[call.FullMethodName] {
		return ctx, nil
	}
	c := connectionOf(ctx)
	if c.overLimit() || openEnded(call.FullMethodName) && !c.hasRoomToWatch(0) {
		a.table.refuse(memoryLimit)
		return ctx, memoryLimit.errorFor(call.FullMethodName)
	}
	return context.WithValue(ctx, streamIDKey{}, c.streams.opened(max(headers, 0))), nil
}

// meterStream is the interceptor that gives a streaming call its reservation.
func meterStream(server any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
	if err := refuseCompression(stream.Context()); err != nil {
		return err
	}
	ctx, call := reserveForCall(stream.Context())
	defer call.release()
	connectionOf(ctx).beginCall()
	defer connectionOf(ctx).endCall()
	metered := &meteredStream{contextStream: contextStream{stream, ctx}, frames: connectionOf(ctx).streams, id: ctx.Value(streamIDKey{}).(uint32), queue: newSendQueue(call)}
	err := handle(server, metered)
	if refusal := metered.refusal.Load(); refusal != nil { // handlers take any failure to receive for a cancellation
		err = *refusal
	}
	if errors.Is(err, errNoMemory) {
		return memoryLimit.tell(ctx)
	}
	return err
}

// guard returns a registrar whose unary methods pass admission. An interceptor would
// only see a request after all of it has arrived.
func (a *admission) guard(server *grpc.Server) grpc.ServiceRegistrar { return guarded{a, server} }

type guarded struct {
	*admission
	server *grpc.Server
}

// RegisterService implements grpc.ServiceRegistrar.
func (g guarded) RegisterService(given *grpc.ServiceDesc, implementation any) {
	service := *given
	service.Methods = slices.Clone(given.Methods)
	for i, m := range given.Methods {
		g.unary["/"+service.ServiceName+"/"+m.MethodName] = true
		service.Methods[i].Handler = func(server any, ctx context.Context, decode func(any) error, next grpc.UnaryServerInterceptor) (any, error) {
			ctx, call := reserveForCall(ctx)
			c := connectionOf(ctx)
			response, err := m.Handler(server, ctx, func(request any) error { // every handler begins with one call of this
				defer c.beginCall()
				return g.upload(ctx, decode, request)
			}, next)
			c.endCall()
			if err == nil {
				return meteredMessage{response, call}, nil // the codec releases it
			}
			call.release()
			if errors.Is(err, errNoMemory) {
				err = memoryLimit.tell(ctx)
			}
			return nil, err
		}
	}
	g.server.RegisterService(&service, implementation)
}

// upload receives the request of a unary call.
func (a *admission) upload(ctx context.Context, decode func(any) error, request any) error {
	call := memory.MeterOf(ctx).(*reservation)
	select {
	case a.direct <- struct{}{}: // saves a goroutine
		defer func() { <-a.direct }()
		call.direct = true
	default:
	}
	c := connectionOf(ctx)
	if c.overLimit() && !call.spare(0) {
		return c.refuse()
	} else if err := refuseCompression(ctx); err != nil {
		return err
	}
	in := newInbound(ctx, request)
	if call.direct {
		return in.receive(decode)
	}
	result := make(chan error, 2)
	defer c.uploads.remove(c.uploads.add(result))
	go func() { result <- in.receive(decode) }() // ends with the call at the latest
	err := <-result
	if errors.Is(err, errAborted) {
		return c.refuse()
	}
	return err
}

var errAborted = errors.New("the upload was aborted")

// uploads are the requests that are arriving on a connection.
type uploads struct {
	mu      sync.Mutex
	results list.List // of chan error, oldest first; bounded by streamLimit
}

func (u *uploads) add(result chan error) *list.Element {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.results.PushBack(result)
}

func (u *uploads) remove(e *list.Element) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.results.Remove(e)
}

func (u *uploads) abortNewest() {
	u.mu.Lock()
	defer u.mu.Unlock()
	if e := u.results.Back(); e != nil {
		u.results.Remove(e).(chan error) <- errAborted
	}
}
