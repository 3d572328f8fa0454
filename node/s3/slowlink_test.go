package s3

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"testing"
	"testing/synctest"
	"time"
)

// bufferedLink takes a whole request at once, and answers after so long.
type bufferedLink time.Duration

func (l bufferedLink) RoundTrip(r *http.Request) (*http.Response, error) {
	must(io.Copy(io.Discard, r.Body))
	select {
	case <-time.After(time.Duration(l)):
		return &http.Response{Body: http.NoBody}, nil
	case <-r.Context().Done():
		return nil, context.Cause(r.Context())
	}
}

func TestBufferedUploadHasTimeToDrain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			size  int
			takes time.Duration
			want  error
		}{{2 << 20, 2 * time.Minute, nil}, {100, 21 * time.Second, errStalled}, {chunkBytes, 6 * time.Minute, errStalled}} {
			r := must(http.NewRequest(http.MethodPut, "/part", bytes.NewReader(make([]byte, c.size))))
			response, err := guard{bufferedLink(c.takes), defaultTiming.stall}.RoundTrip(r)
			if err == nil {
				err = response.Body.Close()
			}
			if !errors.Is(err, c.want) {
				t.Errorf("%d bytes in %v: got %v, want %v", c.size, c.takes, err, c.want)
			}
		}
	})
	if limit := newTransport(nil).ResponseHeaderTimeout; limit != 0 {
		t.Errorf("the transport gives up after %v", limit)
	}
}
