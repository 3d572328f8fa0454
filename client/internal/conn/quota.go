package conn

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/session"
)

// quotaAge bounds the wait for the name of a quota, and the time for which the answer is reused.
const quotaAge = time.Second

// reachedQuota is what the members last said about a keyspace's shared quotas. A refusal itself
// does not name its quota.
type reachedQuota struct {
	mu    sync.Mutex
	asked time.Time
	quota *directory.Quota // nil: none is reached, or too few members have answered
}

// nameQuota improves the error of a call that a shared quota has refused.
func (s *Keyspace) nameQuota(ctx context.Context, out Outcome) Outcome {
	if !out.overQuota {
		return out
	}
	x := &s.quota
	x.mu.Lock()
	defer x.mu.Unlock()
	if time.Since(x.asked) > quotaAge {
		ctx, cancel := context.WithTimeout(ctx, quotaAge)
		defer cancel()
		x.quota = agreedQuota(s.Query(ctx, append([]byte(control.QuotaQuery), s.Name...), repeatPause), s.Members().Config.Size().Weak())
		x.asked = time.Now()
	}
	if x.quota != nil {
		setting := x.quota.Setting()
		out.Err = &Error{Outcome: session.OutcomeNotDone, Err: ErrQuota,
			Cause: fmt.Sprintf("no space: the keyspaces %q have reached their quota of %s", x.quota.Pattern, setting.Value),
			Next:  fmt.Sprintf("delete keys and compact, or raise the quota with `tagma config set %s SIZE`; `tagma keyspace ls` shows its use", shell.Word(setting.Name))}
	}
	return out
}

// agreedQuota returns the quota that at least weak members name, or nil.
func agreedQuota(answers []Answer, weak int) *directory.Quota {
	votes := map[directory.Quota]int{}
	for _, a := range answers {
		var q directory.Quota
		if a.Read != nil && len(a.Read.Items) == 1 && codec.Decode(a.Read.Items[0].Result, &q) == nil {
			votes[q]++
			if votes[q] >= weak {
				return &q
			}
		}
	}
	return nil
}
