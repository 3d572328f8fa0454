package gateway

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/tagma-db/tagma/internal/base/flow"
)

// refusalLines is in lines and seconds. Anyone who reaches the port can cause them.
var refusalLines = flow.Limit{Burst: 100, Rate: 1}

// refusalLog records the calls without a login that reach no replica, and so no audit log.
type refusalLog struct {
	log   *slog.Logger
	began time.Time

	mu      sync.Mutex
	bucket  flow.Bucket
	omitted int // calls since the last line
}

func newRefusalLog(log *slog.Logger) *refusalLog { return &refusalLog{log: log, began: time.Now()} }

func (l *refusalLog) add(ctx context.Context) {
	omitted, ok := l.admit()
	if !ok {
		return
	}
	_, hasToken := tokenOf(ctx)
	method, isGRPC := grpc.Method(ctx)
	if !isGRPC {
		method = "/v1"
	}
	l.log.Warn("refused a call without a login", "address", hostOf(ctx), "method", method, "invalid_token", hasToken, "omitted_since_last", omitted)
}

func (l *refusalLog) admit() (omitted int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.bucket.Take(uint64(time.Since(l.began)/time.Second), refusalLines, 1) {
		l.omitted++
		return 0, false
	}
	omitted, l.omitted = l.omitted, 0
	return omitted, true
}
