package s3

import (
	"net/http"
	"testing"

	"github.com/tagma-db/tagma/internal/lab/locals3"
	"github.com/tagma-db/tagma/node/internal/series"
)

func TestPruneFreesNothingInAVersionedBucket(t *testing.T) {
	f := newFixture(t)
	require := func(versioned bool) {
		t.Helper()
		if p := must(f.series().PreviewPrune(series.Retention{Keep: 1})); (p.Freed > 0) == versioned || (p.Retained > 0) != versioned {
			t.Errorf("got %+v; the bucket is versioned: %t", p, versioned)
		}
	}
	must(f.backUp(random(100)))
	must(f.backUp(random(100)))
	require(false)
	must(0, locals3.Client{Client: f.bucket().client}.EnableVersioning(t.Context()))
	require(true)

	must(f.backUp(random(100)))
	f.Intercept(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		if r.URL.Query().Has("versioning") {
			locals3.Refuse(w, http.StatusForbidden, "AccessDenied")
		} else {
			store.ServeHTTP(w, r)
		}
	})
	require(true)
	value := random(100)
	must(0, f.prune(1))
	must(f.backUp(value)) // after delete markers, also that of the lock
	f.requireNewest(value)
}
