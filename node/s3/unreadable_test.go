package s3

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/lab/locals3"
	"github.com/tagma-db/tagma/node/internal/series"
)

func refusal(status int, code string) locals3.Hook {
	return func(w http.ResponseWriter, _ *http.Request, _ http.Handler) { locals3.Refuse(w, status, code) }
}

func TestUnreadableObjectStopsNoBackupAndDeletesNone(t *testing.T) {
	for kind, c := range map[string]struct {
		answer  locals3.Hook
		damaged bool
	}{
		"archived":     {refusal(http.StatusForbidden, "InvalidObjectState"), false},
		"denied":       {refusal(http.StatusForbidden, "AccessDenied"), false},
		"disabled key": {refusal(http.StatusBadRequest, "KMS.DisabledException"), false},
		"corrupt":      {refusal(http.StatusInternalServerError, "InternalError"), true},
		"broken off":   {locals3.Faults[1], true},
	} {
		for _, file := range []string{"part", "index"} {
			t.Run(kind+" "+file, func(t *testing.T) {
				f := newFixture(t)
				old := must(f.backUp(random(100)))
				part, object := must(f.series().Index(old)).Chains[0].Layers[0].Part, old+"/index"
				if file == "part" {
					object = fmt.Sprintf("parts/%x", part.Digest[:])
				}
				f.Intercept(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
					if r.Method == http.MethodGet && strings.HasSuffix(r.URL.Path, object) {
						c.answer(w, r, store)
						return
					}
					store.ServeHTTP(w, r)
				})
				w := must(f.series().Create(series.Recipients{}))
				defer func() { must(0, w.Close()) }()
				scrub, err := w.Scrub(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				must(w.Commit(&series.Index{Genesis: must(w.Put([]byte("genesis")))}))
				if (scrub.Damage() != nil) != c.damaged || (scrub.Check(part) != nil) != (file == "part") {
					t.Errorf("the damage is %v, and that of the part %v", scrub.Damage(), scrub.Check(part))
				}
				requireError(t, errors.Join(append(scrub.Damage(), scrub.Unchecked()...)...), object)
				if _, err := w.Prune(series.Retention{Damaged: true}); !slices.Contains(must(w.Names()), old) {
					t.Errorf("a backup that may be intact was deleted: %v", err)
				}
				must(w.Prune(series.Retention{Delete: []string{old}}))
			})
		}
	}
}

func TestOutageIsNotBlamedOnAnObject(t *testing.T) {
	f := newFixture(t)
	must(f.backUp(random(100)))
	s := f.series()
	name := must(s.Names())[0]
	f.Intercept(refusal(http.StatusInternalServerError, "InternalError"))
	if _, err := s.Index(name); !series.StoreFailed(err) {
		t.Errorf("got %v", err)
	}
}

func TestThrottlingIsNotBlamedOnAnObject(t *testing.T) {
	for status, code := range map[int]string{http.StatusServiceUnavailable: "SlowDown", http.StatusTooManyRequests: "TooManyRequests"} {
		f := newFixture(t)
		name := must(f.backUp(random(100)))
		s := f.series()
		f.Intercept(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
			if r.Method == http.MethodGet && strings.HasSuffix(r.URL.Path, "/index") {
				locals3.Refuse(w, status, code)
				return
			}
			store.ServeHTTP(w, r)
		})
		if _, err := s.Index(name); !series.StoreFailed(err) {
			t.Errorf("%s gives %v", code, err)
		}
	}
}

func TestArchivedLastCopyOfARestoresTargetStays(t *testing.T) {
	f := newFixture(t)
	old := must(f.backUp(random(100)))
	f.Intercept(locals3.Archived(fmt.Sprintf("shop/parts/%x", must(f.series().Index(old)).Chains[0].Layers[0].Digest[:])))
	w := must(f.series().Create(series.Recipients{}))
	defer func() { must(0, w.Close()) }()
	x := &series.Index{Genesis: must(w.Put([]byte("genesis")))}
	x.SetLacking([]string{"orders"})
	must(w.Commit(x))
	if p := must(w.Prune(series.Retention{Keep: 1})); !slices.Equal(p.Spared, []string{old}) {
		t.Errorf("the prune gives %+v", p)
	}
}
