package s3

import (
	"errors"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/lab/locals3"
	"github.com/tagma-db/tagma/node/internal/series"
)

// outageAt makes the store refuse so many requests, from the first of a step on.
func (f *fixture) outageAt(step string, requests int64, beforeItEnds func()) (ended func() bool) {
	var refused atomic.Int64
	f.Intercept(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		if n := refused.Load(); n >= requests || (n == 0 && locals3.Step(r) != step) {
			store.ServeHTTP(w, r)
			return
		}
		if refused.Add(1) == requests {
			beforeItEnds()
		}
		locals3.Refuse(w, http.StatusServiceUnavailable, "ServiceUnavailable")
	})
	return func() bool { f.Intercept(nil); return refused.Load() >= requests }
}

func TestBegunBackupOutlastsAnOutage(t *testing.T) {
	for step, size := range map[string]int{"PUT part": 10, "PUT chunks": chunkBytes + 1, "PUT index": 10, "PUT complete": 10, "GET index": 10} {
		f, value := newFixture(t), random(size)
		f.timing.outage = time.Hour
		ended := f.outageAt(step, 20*attempts, func() {})
		if _, err := f.backUp(value); err != nil || !ended() {
			t.Fatalf("outage at %s: %v", step, err)
		}
		f.requireNewest(value, step)
	}
}

func TestBackupThatLostItsLockInAnOutageWritesNoIndex(t *testing.T) {
	f := newFixture(t)
	f.timing.outage = time.Hour
	f.outageAt("PUT index", 2*attempts, f.removeLock)
	if _, err := f.backUp(random(10)); !errors.Is(err, series.ErrLockLost) {
		t.Errorf("got %v, want a lost lock", err)
	}
	if names, _ := f.series().Names(); len(names) > 0 {
		t.Errorf("the series has the backups %v", names)
	}
}

func TestWaitForAnOutageEnds(t *testing.T) {
	f := newFixture(t)
	f.timing.outage = 10 * time.Millisecond
	f.outageAt("PUT part", 1<<62, nil)
	_, err := f.backUp(random(10))
	requireError(t, err, "ServiceUnavailable")
}

func TestLostLockIsNotTakenForADamagedPart(t *testing.T) {
	f := newFixture(t)
	f.timing.outage = time.Hour
	f.outageAt("GET part", 20*attempts, f.removeLock)
	_, err := f.backUp(random(10))
	if !errors.Is(err, series.ErrLockLost) || !series.StoreFailed(err) || errors.As(err, new(*series.FileError)) {
		t.Errorf("got %v, want a lost lock that blames no file", err)
	}
}
