package gateway

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

// TestWatchHeartbeat checks that a watch whose keys never change still learns where to resume.
func TestWatchHeartbeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := feedFrom(8)
		time.AfterFunc(heartbeatEvery*3/2, func() {
			f.received(f.current, []client.Revision{{Number: 8, Events: []kv.Event{{KV: kv.KV{Key: []byte("other"), Mod: 8}}}}}, 8)
		})
		ctx, cancel := context.WithTimeout(t.Context(), heartbeatEvery*5/2)
		defer cancel()
		w := httptest.NewRecorder()
		x := &v1{w: w, r: httptest.NewRequestWithContext(ctx, http.MethodGet, "/v1/watch", nil)}
		r, err := f.newReader(ctx, kv.Prefix([]byte("watched")), 8, permit{revision: 7})
		must(t, err)
		if err := x.endStream(x.follow(ctx, r, 7)); err != nil {
			t.Error(err)
		}
		if got, want := w.Body.String(), ": revision 7\nid: 7\n\nid: 7\n\nid: 8\n\n"; got != want {
			t.Errorf("the stream is %q, want %q", got, want)
		}
	})
}
