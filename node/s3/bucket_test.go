package s3

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/lab/locals3"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/node/internal/series"
)

// TestMain sends every request that is not for loopback to a proxy that forwards none. So a test
// that fails, or a default of the SDK, reaches neither AWS nor a metadata service.
func TestMain(m *testing.M) {
	var strayed atomic.Bool
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		strayed.Store(true)
		fmt.Println("FAIL: a test has sent a request for", r.Host)
		w.WriteHeader(http.StatusForbidden)
	}))
	for name, value := range map[string]string{"HTTP_PROXY": proxy.URL, "HTTPS_PROXY": proxy.URL, "NO_PROXY": ""} {
		must(0, errors.Join(os.Setenv(name, value), os.Setenv(strings.ToLower(name), value)))
	}
	testenv.ReduceGC()
	code := m.Run()
	if proxy.Close(); strayed.Load() {
		code = 1
	}
	os.Exit(code)
}

// The hardest requests for other stores are the SDK's defaults: checksums in trailers, in an aws-chunked body.
func TestRequestsSuitEveryStore(t *testing.T) {
	f, value := newFixture(t), random(chunkBytes+1)
	t.Setenv("AWS_REQUEST_CHECKSUM_CALCULATION", "when_supported")
	t.Setenv("AWS_REGION", "my_region")
	f.Intercept(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		for name := range r.Header {
			if strings.Contains(name, "Checksum") || name == "X-Amz-Trailer" || name == "Content-Encoding" || name == "Expect" {
				t.Errorf("%s has the header %s", locals3.Step(r), name)
			}
		}
		signed := r.Header.Get("Authorization")
		if !strings.Contains(signed, "/my_region/s3/") || strings.Contains(signed, "accept-encoding") || r.URL.Query().Has("x-id") ||
			r.ContentLength < 0 || r.Method == http.MethodPut && !strings.Contains(signed, "content-md5") {
			t.Errorf("%s of %d bytes is signed with %s", r.URL, r.ContentLength, signed)
		}
		store.ServeHTTP(w, r)
	})
	must(f.backUp(value))
	f.requireNewest(value)
}

func TestUploadWithoutAResultIsNotComplete(t *testing.T) {
	f, value := newFixture(t), random(chunkBytes+1)
	reached := f.at("POST chunks", 1, func(w http.ResponseWriter, _ *http.Request, _ http.Handler) { must(io.WriteString(w, "  ")) })
	if must(f.backUp(value)); !reached() {
		t.Error("the upload has one chunk")
	}
	f.requireNewest(value)
}

func TestRefusalsWithoutXMLAreNamed(t *testing.T) {
	for status, want := range map[int]string{http.StatusForbidden: "does not allow these credentials", http.StatusNotFound: "does not exist",
		http.StatusBadGateway: "(HTTP 502)", http.StatusMovedPermanently: "rejects the region", http.StatusTemporaryRedirect: "(HTTP 307)"} {
		for _, body := range []string{"", "<html><hr>" + locals3.SecretKey + "</html>", "<" + locals3.SecretKey} {
			f := newFixture(t)
			f.Intercept(func(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
				w.Header().Set("Location", f.URL+"/elsewhere")
				w.WriteHeader(status)
				must(io.WriteString(w, body))
			})
			requireError(t, f.list(), want)
		}
	}
}

func TestPrefixMayHaveAnyCharacter(t *testing.T) {
	b := must(open(newFixture(t).context(), location+"/a b+c%20&ü", defaultTiming))
	must(0, b.upload("parts/x", io.NewSectionReader(strings.NewReader("x"), 0, 1)))
	if names := must(b.List("parts")); len(names) != 1 || must(b.Size("parts/x")) != 1 {
		t.Errorf("the parts are %q", names)
	}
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
		must(b.client.CreateMultipartUpload(t.Context(), &awss3.CreateMultipartUploadInput{Bucket: &b.name, Key: &key}))
	}
	for _, step := range []string{"POST uploads", "PUT chunks", "POST chunks"} {
		reached := f.at(step, 1, locals3.Faults[2])
		if _, err := f.backUp(value); err != nil || !reached() {
			t.Fatalf("the reply to %s is lost: %v", step, err)
		}
		if left := must(b.client.ListMultipartUploads(t.Context(), &awss3.ListMultipartUploadsInput{Bucket: &b.name})).Uploads; len(left) != 1 || aws.ToString(left[0].Key) != "shop/nested/"+part {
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
		"malformed": func(w io.Writer, _ *http.Request) {
			_, _ = io.WriteString(w, "<L>"+strings.Repeat("<a>", maxResponse/4))
		},
		"stalled": func(_ io.Writer, r *http.Request) { <-r.Context().Done() },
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
