package store

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	mathrand "math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
	"github.com/tagma-db/tagma/kv"
)

const (
	// patience is how long a request starts new attempts. Each attempt has the client's timeout, so that it is not cut off with an unknown outcome.
	patience = 5 * time.Second

	minBackoff = 2 * time.Millisecond
	maxBackoff = 100 * time.Millisecond
)

// Options are the settings of a Store.
type Options struct {
	Log    *slog.Logger // of background tasks; may be nil
	Counts *Counts      // may be nil
	// StaleReads is the age that the result of a read may have unless it is to be consistent. With 0, all are linearizable.
	StaleReads time.Duration
	// Tick is the unit of all intervals of background tasks, and 1 s if it is 0.
	Tick time.Duration
	// Pause, unless nil, is called between the steps of requests and tasks. Tests stop a gateway there.
	Pause func(Step)
}

// Step names a moment for Options.Pause.
type Step string

// The steps.
const (
	BeforeCommit  Step = "before commit"  // a write has read its items and evaluated
	BeforeFence   Step = "before fence"   // a writer has read the schema whose version it will store
	BeforeItems   Step = "before items"   // a query or scan has read entries of an index
	BeforeDrop    Step = "before drop"    // a table was found deleted in part, and its fences are gone
	InDrop        Step = "in drop"        // it was looked at for the last time
	AfterLock     Step = "after lock"     // the task for indexes has read its position
	BeforeEntries Step = "before entries" // it has read a page
	AfterWork     Step = "after work"     // it has deleted the fences, or written for a page
	BeforeRecord  Step = "before record"  // it has found no restore
	AfterSweep    Step = "after sweep"    // a sweep has finished a page
)

// Counts are running totals for metrics. Stores may share them.
type Counts struct {
	Conflicts  atomic.Uint64 // attempts to write that found an item or fence changed
	Backfilled atomic.Uint64 // items that were read to build an index
	Expired    atomic.Uint64 // items that were deleted for their TTL
	Failures   atomic.Uint64 // background tasks that stopped with an error
	// EvictedStreams have expired early, because their table had maxStreams, or its name had maxDeleted.
	EvictedStreams atomic.Uint64
}

// Store serves the tables of one keyspace with one client key. It is safe for concurrent use.
type Store struct {
	Options
	client   *client.Client
	keyspace string
	owner    string // tells its locks from those of other Stores

	mu     sync.RWMutex
	tables map[string]*Table // by name; the last that was read of each that exists

	deleted deletedTables
	queues  writeQueues
	clock   clock
	tasks   tasks
	skips   skipLog
}

// New returns a Store for the tables of a keyspace. It does not contact the cluster.
func New(c *client.Client, keyspace string, o Options) *Store {
	o.Log, o.Counts, o.Tick = cmp.Or(o.Log, slog.New(slog.DiscardHandler)), cmp.Or(o.Counts, new(Counts)), cmp.Or(o.Tick, time.Second)
	if o.Pause == nil {
		o.Pause = func(Step) {}
	}
	return &Store{Options: o, client: c.Keyspace(keyspace), keyspace: keyspace, owner: rand.Text(), tables: map[string]*Table{},
		queues: writeQueues{waiting: map[rowID][]*queuedWrite{}}, tasks: newTasks()}
}

// maxAge returns how old the result of an application's read may be.
func (s *Store) maxAge(consistent bool) time.Duration {
	if consistent {
		return 0
	}
	return s.StaleReads
}

// ErrConflict says that a write has met others on every attempt, and has done nothing.
var ErrConflict = client.ErrConflict

// Explain returns what a client is told of an error of this package.
func Explain(err error) *apierr.Error {
	if e, ok := errors.AsType[*apierr.Error](err); ok {
		return e
	}
	code, _ := errors.AsType[kv.Code](err)
	switch {
	case client.Unknown(err):
		return apierr.New(apierr.Internal, "%v", err)
	case errors.Is(err, client.ErrNoTable):
		return apierr.New(apierr.NotFound, "Requested resource not found")
	case errors.Is(err, client.ErrDenied), code == kv.CodeNoUser, code == kv.CodeNotLoggedIn, code == kv.CodeDenied:
		return apierr.New(apierr.AccessDenied, "%v", err)
	case errors.Is(err, client.ErrNoSpace), errors.Is(err, client.ErrCrossRoute), errors.Is(err, client.ErrTableArgument), errors.Is(err, errors.ErrUnsupported),
		code == kv.CodeTooLarge, code == kv.CodeTooManyOps, code == kv.CodeTooManyRows,
		code == kv.CodeAnswerTooLarge, code == kv.CodePermanent:
		return apierr.New(apierr.Validation, "%v", err)
	}
	return apierr.New(apierr.Throttling, "The request was not carried out: %v", err)
}

// retries paces the attempts of one request.
type retries struct {
	end   time.Time
	limit time.Duration // of the last pause
}

func newRetries() retries { return retries{end: time.Now().Add(patience)} }

// wait follows an attempt that has lost a race. It returns an error if there is to be no other.
func (r *retries) wait(ctx context.Context) error {
	r.limit = flow.Backoff(r.limit, minBackoff, maxBackoff)
	if time.Now().After(r.end) {
		return ErrConflict
	}
	async.Sleep(ctx, mathrand.N(r.limit))
	return ctx.Err()
}

// transact runs a transaction, and reports whether its compares held. A missing result of a delete does not matter.
func (s *Store) transact(ctx context.Context, parts ...client.Part) (held bool, _ error) {
	replies, err := s.client.Transact(ctx, parts...)
	if err != nil && !errors.Is(err, client.ErrIncomplete) {
		return false, err
	}
	return replies[0].Succeeded, nil
}
