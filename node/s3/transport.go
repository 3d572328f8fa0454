package s3

import (
	"context"
	"crypto/x509"
	"errors"
	"io"
	"net/http"
	"time"

	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
)

const (
	maxResponse   = 16 << 20 // bytes, besides those of an object
	leastProgress = 16 << 10 // bytes that must arrive within the stall limit

	// Buffers of the kernel or a tunnel take much of a request at once, and hide its progress on a slow
	// link. So each leastDrained bytes that may wait in them extend the stall limit by its length.
	maxBuffered  = 4 << 20
	leastDrained = 256 << 10
)

var (
	errStalled  = errors.New("the connection has stalled")
	errTooLarge = errors.New("the response is too large")
)

// cutShort is the error of a response that has not arrived whole. The SDK reports it as it does a malformed one.
type cutShort struct{ error }

func (e cutShort) Unwrap() error { return e.error }

// objectBytes is the key of a context's value with the size of the object that a request downloads.
type objectBytes struct{}

// guard bounds the size of each response, and ends a request that makes no progress.
type guard struct {
	next  http.RoundTripper
	stall time.Duration
}

// newTransport has no timeout for a response, which would run while a request is still in the buffers; guard has the limit.
func newTransport(authorities *x509.CertPool) *http.Transport {
	t := awshttp.NewBuildableClient().GetTransport()
	t.TLSClientConfig.RootCAs = authorities
	t.ForceAttemptHTTP2 = false // parallel transfers are faster on connections of their own
	t.DisableCompression = true
	return t
}

func (g guard) RoundTrip(r *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(r.Context())
	stalled := func() { cancel(errStalled) }
	timer := time.AfterFunc(g.stall, stalled)
	defer timer.Stop()
	if r = r.WithContext(ctx); r.Body != nil && r.Body != http.NoBody {
		r.Body = &sending{ReadCloser: r.Body, timer: timer, stall: g.stall}
	}
	response, err := g.next.RoundTrip(r)
	if err != nil {
		cancel(nil)
		return nil, err
	}
	size, _ := ctx.Value(objectBytes{}).(int64)
	body := &receiving{body: response.Body, cancel: cancel, timer: time.AfterFunc(g.stall, stalled), stall: g.stall, left: max(size, maxResponse)}
	if r.Method == http.MethodPost { // S3 sends spaces for up to minutes while it joins the parts of an upload
		body.stall *= 30
	}
	response.Body = body
	return response, nil
}

// sending postpones a timer whenever the connection takes more of a request.
type sending struct {
	io.ReadCloser
	timer    *time.Timer
	stall    time.Duration
	buffered int // bytes, at most
}

func (s *sending) Read(b []byte) (int, error) {
	n, err := s.ReadCloser.Read(b)
	s.buffered = min(s.buffered+n, maxBuffered)
	s.timer.Reset(s.stall * time.Duration(1+s.buffered/leastDrained))
	return n, err
}

// receiving counts only the time within Read, because a merge leaves many downloads waiting.
type receiving struct {
	body          io.ReadCloser
	cancel        context.CancelCauseFunc
	timer         *time.Timer
	stall, waited time.Duration
	arrived       int   // bytes while it has waited
	left          int64 // bytes
}

func (r *receiving) Read(b []byte) (int, error) {
	began := time.Now()
	r.timer.Reset(r.stall - r.waited)
	n, err := r.body.Read(b)
	r.timer.Stop()
	r.waited += time.Since(began)
	if r.arrived += n; r.arrived >= leastProgress {
		r.arrived, r.waited = 0, 0
	}
	if r.left -= int64(n); r.left < 0 {
		return 0, cutShort{errTooLarge}
	} else if err != nil && !errors.Is(err, io.EOF) {
		return n, cutShort{err}
	}
	return n, err
}

func (r *receiving) Close() error {
	defer r.cancel(nil)
	r.timer.Stop()
	return r.body.Close()
}
