package gateway

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/tagma-db/tagma/machine"
)

// tokenTerm says how long a token is valid under login-ttl. The replicas know one login for all
// of a user's tokens at a gateway, so without a term each new token would revive the old ones.
//
// A token ends with its term in clear text, which gateways with other keys can read. Both the
// seal and the key of kv.ShareLogin cover that text.
type tokenTerm struct {
	generation int64 // see machine.LoginPolicy
	end        int64 // milliseconds since 1970; 0 is never
}

func (t tokenTerm) suffix() string {
	if t == (tokenTerm{}) {
		return ""
	}
	return fmt.Sprintf(".%d.%d", t.generation, t.end)
}

// splitToken returns the whole token and no term unless it ends with a well-formed one.
func splitToken(token string) (sealed string, t tokenTerm) {
	_, rest, _ := strings.Cut(token, ".")
	generation, end, _ := strings.Cut(rest, ".")
	t.generation, _ = strconv.ParseInt(generation, 10, 64) // the comparison below catches errors
	t.end, _ = strconv.ParseInt(end, 10, 64)
	if sealed, ok := strings.CutSuffix(token, t.suffix()); ok {
		return sealed, t
	}
	return token, tokenTerm{}
}

// tokenTerms issues and checks terms by the highest generation that the cluster has reported.
type tokenTerms struct {
	mu         sync.Mutex
	generation int64
	period     context.Context // cancelled and replaced when generation rises
	endPeriod  context.CancelFunc
}

func (x *tokenTerms) observe(p machine.LoginPolicy) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if p.Generation > x.generation && x.period != nil {
		x.endPeriod()
		x.period = nil
	}
	x.generation = max(x.generation, p.Generation)
}

func (x *tokenTerms) current() (generation int64, period context.Context) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.period == nil {
		x.period, x.endPeriod = context.WithCancel(context.Background())
	}
	return x.generation, x.period
}

// begin returns a term that starts now. floor is the generation from before the policy was read,
// which is the higher one after the cluster was restored to an earlier state.
func (x *tokenTerms) begin(p machine.LoginPolicy, floor int64) tokenTerm {
	x.observe(p)
	t := tokenTerm{generation: max(p.Generation, floor)}
	if p.TTLMillis != 0 {
		t.end = time.Now().UnixMilli() + p.TTLMillis
	}
	return t
}

func (x *tokenTerms) over(t tokenTerm) bool {
	generation, _ := x.current()
	return t.generation < generation || t.end != 0 && time.Now().UnixMilli() >= t.end
}

// during runs call, and cancels it with etcd's error for an invalid token when a term is over.
func (x *tokenTerms) during(ctx context.Context, t tokenTerm, call func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	expire := func() { cancel(rpctypes.ErrGRPCInvalidAuthToken) }
	_, period := x.current()
	if x.over(t) {
		return rpctypes.ErrGRPCInvalidAuthToken
	}
	defer context.AfterFunc(period, expire)()
	if t.end != 0 {
		defer time.AfterFunc(time.Until(time.UnixMilli(t.end)), expire).Stop()
	}
	err := call(ctx)
	if cause := context.Cause(ctx); errors.Is(cause, rpctypes.ErrGRPCInvalidAuthToken) {
		return cause
	}
	return err
}
