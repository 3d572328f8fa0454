package gateway

import (
	"container/list"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/tap"
)

// limit is a reason to refuse a call.
type limit int

const (
	memoryLimit limit = iota
	connectionLimit
	loginLimit
	limits
)

var limitNames = [limits]struct{ label, text string }{
	memoryLimit:     {"memory", "the gateway has reached its memory limit (--max-memory)"},
	connectionLimit: {"connections", "the gateway has reached its connection limit (--max-connections or --max-client-connections)"},
	loginLimit:      {"logins", "the gateway's queue of logins is full"},
}

func (l limit) String() string { return limitNames[l].text }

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
	a.table.refused[l].Add(1)
	_ = grpc.SetTrailer(ctx, metadata.Pairs(limitKey, l.String())) // fails only if the call has ended
	return rpctypes.ErrGRPCRequestTooManyRequests
}

// admitStream implements tap.ServerInHandle. etcd's clients reopen a stream only after
// the code Unavailable.
func (a *admission) admitStream(ctx context.Context, call *tap.Info) (context.Context, error) {
	if !a.table.budget.overloaded() || a.unary[call.FullMethodName] || !connectionOf(ctx).overLimit() {
		return ctx, nil
	}
	if a.table.refused[memoryLimit].Add(1); openEnded(call.FullMethodName) {
		return ctx, status.Errorf(codes.Unavailable, "%v: %v", rpctypes.ErrTooManyRequests, memoryLimit)
	}
	return ctx, rpctypes.ErrGRPCRequestTooManyRequests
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
			return m.Handler(server, ctx, func(request any) error { return g.upload(ctx, decode, request) }, next)
		}
	}
	g.server.RegisterService(&service, implementation)
}

// upload receives the request of a unary call.
func (a *admission) upload(ctx context.Context, decode func(any) error, request any) error {
	c := connectionOf(ctx)
	if c.overLimit() {
		return a.refuse(ctx, memoryLimit)
	}
	select {
	case a.direct <- struct{}{}: // saves a goroutine
		defer func() { <-a.direct }()
		return decode(request)
	default:
	}
	result := make(chan error, 2)
	defer c.uploads.remove(c.uploads.add(result))
	go func() { result <- decode(request) }() // ends with the call at the latest
	err := <-result
	if errors.Is(err, errAborted) {
		return a.refuse(ctx, memoryLimit)
	}
	return err
}

var errAborted = errors.New("the upload was aborted")

// uploads are the requests that are arriving on a connection.
type uploads struct {
	mu      sync.Mutex
	results list.List // of chan error, oldest first; bounded by maxStreams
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

// admitHTTP admits an HTTP request and reserves its body until it is answered.
func (a *admission) admitHTTP(next http.Handler, refuse http.HandlerFunc) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx, call := reserveForCall(r.Context())
		defer call.release()
		r = r.WithContext(ctx)
		r.Body = meteredBody{r.Body, call}
		switch err := uploadBody(r); {
		case errors.Is(err, errAborted):
			call.release()
			a.table.refused[memoryLimit].Add(1)
			w.Header().Set(limitKey, memoryLimit.String())
			refuse(w, r)
		case err != nil:
			tell(w, http.StatusBadRequest, map[string]string{"error": "the request's body is incomplete: " + err.Error(), "outcome": "not done", "next": "send it again"})
		default:
			next.ServeHTTP(w, r)
		}
	})
}

// uploadBody receives a large body of known length ahead of its handler, unless memory gets short.
func uploadBody(r *http.Request) error {
	const part = 32 << 10
	c := connectionOf(r.Context())
	if c.overLimit() {
		return errAborted
	} else if r.ContentLength <= part || r.ContentLength > 2*maxRequest {
		return nil
	}
	var parts net.Buffers
	for left := r.ContentLength; left > 0; left -= part {
		if c.overLimit() {
			return errAborted
		}
		parts = append(parts, make([]byte, min(left, part)))
		if _, err := io.ReadFull(r.Body, parts[len(parts)-1]); err != nil {
			return err
		}
	}
	r.Body = io.NopCloser(&parts)
	return nil
}
