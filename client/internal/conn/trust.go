package conn

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/session"
)

const trustPoll = time.Second // between checks of the wall clock, and failed confirmations

// trust enforces Options.TrustAge. It uses the wall clock, which also runs while the computer sleeps.
type trust struct {
	age       time.Duration // 0: unlimited
	confirmed atomic.Int64  // milliseconds since 1970
	tried     chan struct{} // closed after the first attempt to confirm, or if none is due
}

func (t *trust) elapsed() time.Duration { return time.Since(time.UnixMilli(t.confirmed.Load())) }

func (t *trust) check() *Error {
	if t.age == 0 || t.elapsed() <= t.age {
		return nil
	}
	return &Error{Outcome: session.OutcomeNotDone, Err: ErrTrustExpired,
		Next:  "copy the files " + files.EpochsFile + " and " + files.ConfirmedFile + " from an up-to-date client directory that you trust, or connect once with a longer trust age",
		Cause: fmt.Sprintf("%v: it was last confirmed %v ago, and the trust age is %v", ErrTrustExpired, t.elapsed().Round(time.Second), t.age)}
}

// loadTrust starts from the founding time, or from a confirmation whose epoch the client knows.
func (r *Router) loadTrust(age time.Duration) error {
	if age < 0 {
		return advice.Refuse("give a positive duration, or 0 for no limit", "the trust age is %v", age)
	} else if age == 0 {
		return nil
	}
	last := files.ReadConfirmation(r.cache.dir, r.Genesis(), r.table.Group(0).Config)
	r.table.Floor = last.Version
	r.trust.age, r.trust.tried = age, make(chan struct{})
	r.trust.confirmed.Store(last.Time.UnixMilli())
	if err := r.trust.check(); err != nil {
		return err
	}
	return nil
}

// keepTrust confirms the directory whenever a quarter of the trust age, or an hour, has passed.
func (r *Router) keepTrust() {
	t := &r.trust
	for first := true; ; first = false {
		if t.elapsed() > min(t.age/4, time.Hour) {
			r.confirm()
		}
		if first {
			close(t.tried)
		}
		select {
		case <-time.After(min(trustPoll, max(t.age/8, Tick))):
		case <-r.stop:
			return
		}
	}
}

func (r *Router) confirm() {
	root, began, g := r.root(), time.Now(), r.Genesis()
	out := root.Do(context.Background(), &Call{Op: control.EncodeOp(0, &control.Version{}), Read: true})
	if out.Err != nil || r.trust.check() != nil {
		return
	}
	var result control.Result
	if codec.Decode(out.Result, &result) != nil {
		return
	}
	cfg := root.Members().Config
	r.routing.Lock()
	dir, same := r.cache.dir, r.Genesis() == g
	if same {
		r.table.Floor = max(r.table.Floor, result.Version)
	}
	r.routing.Unlock()
	if !same { // the version may be that of the predecessor
		return
	}
	r.trust.confirmed.Store(began.UnixMilli())
	r.cache.saveConfirmation(dir, cfg, began, result.Version)
}

// saveConfirmation writes after the epochs file, and not without it. The next client would discard the
// confirmation of an epoch that it does not know, and its trust would have expired. It needs no lock.
func (s *routeCache) saveConfirmation(dir string, cfg *message.Config, asked time.Time, version uint64) {
	if dir != "" && s.awaitEpochs() {
		_ = files.WriteConfirmation(dir, cfg, asked, version) // the directory may be read-only
	}
}

// finish gives a short-lived client the time to record its confirmation.
func (t *trust) finish() {
	if t.age > 0 {
		select {
		case <-t.tried:
		case <-time.After(trustPoll):
		}
	}
}
