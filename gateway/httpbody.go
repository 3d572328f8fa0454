package gateway

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tagma-db/tagma/gateway/internal/footprint"
	"github.com/tagma-db/tagma/internal/base/memory"
)

const (
	uploadPart  = 32 << 10 // bytes of a body that are reserved at once
	valueCopies = 3        // of a body that is a value: itself, its operation, and the signed request
)

var errExcessive = status.Error(codes.InvalidArgument, "tagma: the request has too many elements or is nested too deeply; split it")

// admitHTTP admits an HTTP request and reserves its body until it is answered. refuse gets
// errNoMemory or errExcessive.
func (a *admission) admitHTTP(next http.Handler, refuse func(http.ResponseWriter, *http.Request, error)) http.Handler {
	return a.admitBodies(next, refuse, true)
}

// admitBodies is admitHTTP. Unless the bodies are etcdJSON, it reserves only their bytes, and the handler what it makes of them.
func (a *admission) admitBodies(next http.Handler, refuse func(http.ResponseWriter, *http.Request, error), etcdJSON bool) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx, call := reserveForCall(r.Context())
		defer call.release()
		r = r.WithContext(ctx)
		var err error
		endless := etcdJSON && r.ContentLength < 0 && takesManyRequests(r)
		switch {
		case call.conn.overLimit():
			err = call.conn.refuse()
		case endless:
			ctx, cancel := context.WithCancelCause(ctx)
			defer cancel(nil)
			r = r.WithContext(ctx)
			r.Body = &streamedBody{ReadCloser: r.Body, held: memory.NewHold(ctx), end: cancel}
		case r.ContentLength != 0:
			err = uploadBody(r, etcdJSON && r.Method == http.MethodPost)
		}
		switch {
		case errors.Is(err, errNoMemory), errors.Is(err, errExcessive):
			call.release()
			// Closing the connection with unread bytes would reset it, and the client could miss the refusal.
			if http.NewResponseController(w).SetReadDeadline(time.Now().Add(Timeout)) == nil {
				_, _ = io.Copy(io.Discard, r.Body) // the refusal stands in any case
			}
			refuse(w, r, err)
		case err != nil:
			tell(w, http.StatusBadRequest, map[string]string{"error": "the request's body is incomplete: " + err.Error(), "outcome": "not done", "next": "send it again"})
		default:
			call.conn.beginCall()
			defer call.conn.endCall()
			next.ServeHTTP(w, r)
		}
	})
}

func takesManyRequests(r *http.Request) bool {
	return r.URL.Path == "/v3/watch" || r.URL.Path == "/v3/lease/keepalive"
}

// uploadBody receives a body ahead of its handler, and reserves its footprint.
func uploadBody(r *http.Request, isJSON bool) error {
	held := memory.NewHold(r.Context())
	parts, err := upload(r.Context(), r.Body, r.ContentLength, isJSON, &held)
	if _, tooLong := errors.AsType[*http.MaxBytesError](err); tooLong {
		return nil // the body repeats that error to the handler, which names its own limit
	} else if err == nil {
		r.Body = io.NopCloser(&parts)
	}
	return err
}

// upload reads a request, whose length is negative if unknown, unless memory gets short. It
// raises held to the bytes that have arrived, and at the end to the footprint.
func upload(ctx context.Context, from io.Reader, length int64, isJSON bool, held *memory.Hold) (parts net.Buffers, _ error) {
	c, size := connectionOf(ctx), 512
	if length >= 0 {
		size = int(min(length+1, uploadPart)) // with room to see the end
	}
	var text footprint.JSON
	received := 0
	for ended := false; !ended; size = min(2*size, uploadPart) {
		if received >= uploadPart && c.overLimit() {
			return nil, c.refuse()
		} else if err := held.AtLeast(received + size); err != nil {
			return nil, err
		}
		part, err := fill(make([]byte, 0, size), from)
		if ended = errors.Is(err, io.EOF); err != nil && !ended {
			return nil, err
		}
		if isJSON {
			text.Scan(part)
		}
		if text.Excessive() {
			return nil, errExcessive
		}
		parts, received = append(parts, part), received+len(part)
	}
	return parts, held.AtLeast(max(int(text.Bytes), valueCopies*received))
}

// fill reads until p is full. Unlike io.ReadFull, it tells the end of a body from a broken one.
func fill(p []byte, from io.Reader) (_ []byte, err error) {
	for n := 0; err == nil && len(p) < cap(p); p = p[:len(p)+n] {
		n, err = from.Read(p[len(p):cap(p)])
	}
	return p, err
}

// streamedBody reserves the footprint of JSON requests as their handler reads them.
type streamedBody struct {
	io.ReadCloser
	text footprint.JSON
	held memory.Hold             // of the largest request so far, because the decoder keeps its buffer
	end  context.CancelCauseFunc // the handler takes an error for the end of the requests, and would go on
}

// Read implements io.Reader.
func (b *streamedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.text.Scan(p[:n])
	refusal := errExcessive
	if !b.text.Excessive() {
		refusal = b.held.AtLeast(int(b.text.Bytes))
	}
	if b.text.Complete() {
		b.text = footprint.JSON{}
	}
	if refusal != nil {
		b.end(refusal)
		return 0, refusal
	}
	return n, err
}
