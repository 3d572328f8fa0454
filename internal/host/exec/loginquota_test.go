package exec

import (
	"testing"

	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

func TestLoginsAreSharedOverTheQuota(t *testing.T) {
	const quota = 1 << 20
	h, share := newSolo(t, nil), kv.As{User: kv.Root, Op: kv.ShareLogin{}}
	for _, c := range []struct {
		op   kv.Op
		used int64
		want message.ReplyStatus
	}{{share, quota, message.Done}, {kv.Put{Key: []byte("k")}, quota, message.OverQuota}, {share, quota + loginAllowance, message.OverQuota}} {
		h.inSlot(2, func(x *tracked) {
			rows := x.metered(tenant)
			rows.usage.bytes = c.used
			call := machine.Call{Protocol: 2, Op: c.op.Encode(), Limits: machine.Limits{QuotaBytes: quota}}
			if _, got := executeLimited(kv.Machine{}, rows, call); got != c.want {
				t.Errorf("%T with %d bytes in use: %v, want %v", c.op, c.used, got, c.want)
			}
		})
	}
}

func TestLoginAllowanceCountsFromZeroAtASharedQuota(t *testing.T) {
	h, share := newSolo(t, nil), kv.As{User: kv.Root, Op: kv.ShareLogin{}}
	for used, want := range map[int64]message.ReplyStatus{loginAllowance - 1: message.Done, loginAllowance: message.OverQuota} {
		h.inSlot(2, func(x *tracked) {
			rows := x.metered(tenant)
			rows.usage.bytes, rows.usage.blocked = used, true
			call := machine.Call{Protocol: 2, Op: share.Encode(), Limits: machine.Limits{QuotaBytes: 1 << 30}}
			if _, got := executeLimited(kv.Machine{}, rows, call); got != want {
				t.Errorf("a login with %d bytes in use: %v, want %v", used, got, want)
			}
		})
	}
}
