package s3

import (
	"errors"
	"net/http"
	"os/exec"
	"sync"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/lab/locals3"
	"github.com/tagma-db/tagma/node/internal/series"
)

// Before each request of a backup in turn, its lock disappears and a whole prune runs.
func TestPruneBesideABackupThatHasLostItsLock(t *testing.T) {
	f, want, lost := newFixture(t), random(10), 0
	must(f.backUp(want))
	for n, more := int64(1), true; more; n++ {
		reached := f.at("", n, func(w http.ResponseWriter, r *http.Request, store http.Handler) {
			if f.removeLock(); f.prune(1) != nil {
				t.Errorf("the prune before request %d fails", n)
			}
			store.ServeHTTP(w, r)
		})
		value := random(10)
		if _, err := f.backUp(value); err == nil || advice.Unknown(err) {
			want = value
		} else if lost++; !errors.Is(err, series.ErrLockLost) {
			t.Fatal(err)
		}
		more = reached()
		f.requireNewest(want, n)
	}
	if lost == 0 {
		t.Error("no backup has noticed the loss")
	}
}

// The new backup has the same content as a part that the prune is about to delete.
func TestBackupBesideAPruneThatHasLostItsLock(t *testing.T) {
	f := newFixture(t)
	for n := int64(1); ; n++ {
		value := random(10)
		must(f.backUp(value))
		must(0, f.prune(1))
		must(f.backUp(random(10)))
		reached := f.at("", n, func(w http.ResponseWriter, r *http.Request, store http.Handler) {
			f.removeLock()
			if _, err := f.backUp(value); err != nil {
				t.Error(err)
			}
			store.ServeHTTP(w, r)
		})
		if err := f.prune(1); err != nil && !errors.Is(err, series.ErrLockLost) {
			t.Fatal(err)
		} else if !reached() {
			return
		}
		f.requireNewest(value, n)
	}
}

// A prune takes the lock before a backup's index arrives, and its deletion arrives after that backup has ended.
func TestBackupAndPruneBothLoseTheLock(t *testing.T) {
	f, stalled, ended := newFixture(t), make(chan struct{}), make(chan struct{})
	must(f.backUp(random(10)))
	var prune sync.WaitGroup
	f.Intercept(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		switch locals3.Step(r) {
		case "PUT index":
			f.removeLock()
			prune.Go(func() { must(0, f.prune(1)) })
			<-stalled
			f.removeLock()
		case "DELETE part":
			close(stalled)
			<-ended
		}
		store.ServeHTTP(w, r)
	})
	_, err := f.backUp(random(10))
	close(ended)
	prune.Wait()
	requireError(t, err, "could not be confirmed as complete")
	_, err = f.newest()
	requireError(t, err, "is missing")
}

func TestLateIndexDoesNotReplaceAnother(t *testing.T) {
	f, want := newFixture(t), random(10)
	f.at("PUT index", 1, func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		f.removeLock()
		must(f.backUp(want))
		store.ServeHTTP(w, r)
	})
	_, err := f.backUp(random(10))
	requireError(t, err, "another backup has taken the lock")
	f.requireNewest(want)
}

func TestLockKeepsOthersOutWhileItIsRenewed(t *testing.T) {
	f := newFixture(t)
	f.timing.lease = 2 * time.Second
	first := must(f.bucket().acquire())
	f.timing.lease = 30 * time.Second
	_, err := f.bucket().acquire()
	requireError(t, err, "another backup or prune is running")
	must(0, first.Confirm())
	first.release()
	if left := must(first.current()); left.etag != "" {
		t.Errorf("the lock %+v is left", left)
	}
}

func TestLockOfAnEndedCommandIsTakenOver(t *testing.T) {
	ended := exec.Command("true")
	must(0, ended.Run())
	here, elsewhere := newHolder(), newHolder()
	here.PID, elsewhere.PID, elsewhere.Host = ended.Process.Pid, ended.Process.Pid, "elsewhere"
	if self := newHolder(); !self.outlives(here) || self.outlives(elsewhere) || self.outlives(self) {
		t.Fatal("only a process of this host can be known to have ended")
	}
	contained := here
	if contained.Namespace = "another"; newHolder().outlives(contained) {
		t.Error("a process of another PID namespace counts as ended")
	}
	for h, lease := range map[holder]time.Duration{here: time.Hour, elsewhere: 50 * time.Millisecond} {
		f := newFixture(t)
		f.timing.lease = lease
		old := &lock{bucket: f.bucket(), self: h, stop: func() {}}
		must(0, old.take())
		stale := must(old.current())
		next := must(f.bucket().acquire())
		for _, condition := range []lockState{stale, {}} {
			if err := old.replace(t.Context(), condition, h); !errors.Is(err, errConflict) {
				t.Errorf("a late put of the lock gives %v", err)
			}
		}
		requireError(t, old.Confirm(), "has expired")
		old.release()
		must(0, next.Confirm())
		next.release()
	}
}
