package s3

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/lab/locals3"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/node/internal/series"
)

func TestMain(m *testing.M) {
	minio.DefaultRetryUnit = time.Microsecond // the library pauses even after its only attempt
	testenv.ReduceGC()
	os.Exit(m.Run())
}

func TestEveryRequestMayFailInEveryWay(t *testing.T) {
	testenv.FullTier(t)
	f := newFixture(t)
	must(f.backUp(random(10)))
	for kind, fault := range locals3.Faults {
		for n, more := int64(1), true; more; n++ {
			reached, value := f.at("", n, fault), random(100)
			_, err := f.backUp(value)
			if err = errors.Join(err, f.prune(1)); err != nil {
				t.Fatalf("fault %d at request %d: %v", kind, n, err)
			}
			f.requireNewest(value, kind, n)
			more = reached()
		}
	}
	if left := must(f.bucket().listAll()); len(left) != 4 { // an index, its marker, a genesis and a layer
		t.Errorf("%v are left", left)
	}
}

func TestMultipartUploadsAreFinishedOrAborted(t *testing.T) {
	f := newFixture(t)
	b, part, value := f.bucket(), "parts/"+strings.Repeat("a", 64), random(chunkBytes+1)
	for _, key := range []string{"shop/" + part, "shop/nested/" + part} {
		must(b.client.NewMultipartUpload(t.Context(), b.name, key, minio.PutObjectOptions{}))
	}
	for _, step := range []string{"POST uploads", "PUT chunks", "POST chunks"} {
		reached := f.at(step, 1, locals3.Faults[2])
		if _, err := f.backUp(value); err != nil || !reached() {
			t.Fatalf("the reply to %s is lost: %v", step, err)
		}
		if left := must(b.client.ListMultipartUploads(t.Context(), b.name, "", "", "", "", 10)).Uploads; len(left) != 1 || left[0].Key != "shop/nested/"+part {
			t.Errorf("after %s, the uploads %v are left", step, left)
		}
	}
	f.at("GET part", 2, locals3.Faults[3])
	f.requireNewest(value)
}

func TestListingHasEveryPage(t *testing.T) {
	f := newFixture(t)
	b := f.bucket()
	for i := range pageObjects + 1 {
		must(0, b.upload(fmt.Sprintf("parts/%064x", i), io.NewSectionReader(bytes.NewReader([]byte{1}), 0, 1)))
	}
	if names := must(b.List("parts")); len(names) != pageObjects+1 {
		t.Errorf("%d parts are listed", len(names))
	}
}

func TestIgnoredRangeIsNotTakenForDamage(t *testing.T) {
	f := newFixture(t)
	must(f.backUp(random(100)))
	f.Intercept(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		if locals3.Step(r) == "GET part" && r.Header.Get("Range") == "" {
			locals3.Faults[3](w, r, store)
		}
		r.Header.Del("Range")
		store.ServeHTTP(w, r)
	})
	_, err := f.newest()
	requireError(t, err, "ignores the requested range")
}

func TestLostIndexIsDamage(t *testing.T) {
	f, older := newFixture(t), random(10)
	must(f.backUp(older))
	name := must(f.backUp(random(10)))
	must(0, f.bucket().remove(t.Context(), name+"/index"))
	_, err := f.newest()
	requireError(t, err, name+"/index is missing")
	requireError(t, f.prune(1), "nothing was deleted")
	w := must(f.series().Lock())
	must(w.Prune(series.Retention{Delete: []string{name}}))
	must(0, w.Close())
	f.requireNewest(older)
}

func TestHostileListingsEnd(t *testing.T) {
	testenv.FullTier(t)
	for want, reply := range map[string]func(io.Writer, *http.Request){
		"is not a listing": func(w io.Writer, _ *http.Request) { must(io.WriteString(w, "<html></html>")) },
		"does not end": func(w io.Writer, _ *http.Request) {
			must(fmt.Fprintf(w, "<L><Name>b</Name><IsTruncated>true</IsTruncated><NextContinuationToken>%x</NextContinuationToken></L>", random(8)))
		},
		"too large": func(w io.Writer, _ *http.Request) { _, _ = io.WriteString(w, "<L>"+strings.Repeat(" ", maxResponse)) },
		"stalled":   func(_ io.Writer, r *http.Request) { <-r.Context().Done() },
		"has stalled": func(w io.Writer, r *http.Request) {
			w.(http.Flusher).Flush()
			<-r.Context().Done()
		},
	} {
		f := newFixture(t)
		if strings.Contains(want, "stalled") {
			f.timing.stall = 50 * time.Millisecond
		}
		f.Intercept(func(w http.ResponseWriter, r *http.Request, _ http.Handler) { reply(w, r) })
		_, err := f.bucket().List("")
		requireError(t, err, want)
	}
}

func TestFailuresSayWhetherSomethingMayHaveChanged(t *testing.T) {
	for _, step := range []string{"GET index", "PUT part", "PUT index", "DELETE index", "DELETE part"} {
		for code, status := range map[string]int{"AccessDenied": http.StatusForbidden, "InternalError": http.StatusInternalServerError} {
			f := newFixture(t)
			must(f.backUp(random(10)))
			f.Intercept(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
				if locals3.Step(r) == step {
					locals3.Refuse(w, status, code)
				} else {
					store.ServeHTTP(w, r)
				}
			})
			_, err := f.backUp(random(10))
			if step == "GET index" && !advice.Unknown(err) {
				t.Errorf("a backup that cannot read its index back gives %v", err)
			}
			if err == nil || step == "GET index" {
				err = f.prune(1)
			}
			requireError(t, err, code)
			want := step == "DELETE part" || code == "InternalError" && (step == "PUT index" || step == "DELETE index")
			if advice.Unknown(err) != want || !errors.Is(err, series.ErrInaccessible) || strings.Contains(err.Error(), "damaged") {
				t.Errorf("%s with %s: %v; want an unknown outcome: %t", step, code, err, want)
			}
		}
	}
}

func TestRefusedMarkerFailsTheCommandAndDamagesNothing(t *testing.T) {
	refuse := func(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
		locals3.Refuse(w, http.StatusForbidden, "AccessDenied")
	}
	f, value := newFixture(t), random(10)
	must(f.backUp(random(10)))
	f.at("PUT complete", 1, refuse)
	if _, err := f.backUp(value); !advice.Unknown(err) {
		t.Errorf("a backup without its marker gives %v", err)
	}
	f.at("DELETE complete", 1, refuse)
	requireError(t, f.prune(1), "AccessDenied")
	f.requireNewest(value)
}

// S3 reveals that an object is missing only to those who may list the whole bucket.
func TestReaderOfASeriesWithoutALedgerDoesNotAskForIt(t *testing.T) {
	f := newFixture(t)
	must(f.backUp(random(10)))
	must(0, f.bucket().remove(t.Context(), ".checks/ledger"))
	f.Intercept(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		if strings.HasSuffix(r.URL.Path, "/ledger") {
			locals3.Refuse(w, http.StatusForbidden, "AccessDenied")
			return
		}
		store.ServeHTTP(w, r)
	})
	s := f.series()
	must(s.Names())
	if _, err := s.KnownDamage(); err != nil {
		t.Error(err)
	}
}
