package directory

import (
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/internal/base/codec"
)

// QuotaUse is what one group stores under the quotas. It is ascending by key, has at most
// MaxQuotas entries, and has none for a quota that the group does not use.
type QuotaUse []quotaShare

type quotaShare struct {
	key   ShardKey // of the pattern, which only operators choose
	bytes int64
}

// Code implements codec.Value. An empty list has no encoding.
func (u *QuotaUse) Code(c *codec.Coder) {
	codec.List(c, u, MaxQuotas, func(s *quotaShare, c *codec.Coder) {
		codec.Numbers(c, &s.key)
		codec.Numbers(c, &s.bytes)
		c.Require(s.bytes > 0 && s.bytes <= MaxFigure)
	})
	c.Require(len(*u) > 0)
	for i := 1; i < len(*u); i++ {
		c.Require((*u)[i-1].key < (*u)[i].key)
	}
}

func (q *Quota) key() ShardKey { return KeyOf([]byte(q.Pattern)) }

func (u QuotaUse) search(q *Quota) (at int, found bool) {
	return slices.BinarySearchFunc(u, q.key(), func(s quotaShare, key ShardKey) int { return cmp.Compare(s.key, key) })
}

// Of returns the bytes under a quota.
func (u QuotaUse) Of(q *Quota) int64 {
	if at, found := u.search(q); found {
		return u[at].bytes
	}
	return 0
}

// Add counts a keyspace of at most MaxFigure bytes against each quota that covers it.
func (u *QuotaUse) Add(quotas Quotas, keyspace []byte, bytes int64) {
	for i := range quotas {
		q := &quotas[i]
		if bytes == 0 || !q.Covers(keyspace) {
			continue
		}
		if at, found := u.search(q); found {
			(*u)[at].bytes = min((*u)[at].bytes+bytes, MaxFigure)
		} else if len(*u) < MaxQuotas { // the quotas may change during a scan
			*u = slices.Insert(*u, at, quotaShare{q.key(), bytes})
		}
	}
}

// QuotaSum is what all groups have reported under one quota.
type QuotaSum struct {
	// Certain leaves out reports about other ranges than their groups own, so it counts no keyspace twice.
	Certain  int64
	Reported int64
}

// SumQuotas returns a sum for each quota. Unless it is complete, a move, a task or a recovery
// may have kept some keyspaces out of every report.
func (s *Snapshot) SumQuotas(quotas Quotas) (sums []QuotaSum, complete bool) {
	sums, complete = make([]QuotaSum, len(quotas)), s.Restore == nil || s.Restore.Phase != RestoreSwitching
	byKey := map[ShardKey]*QuotaSum{}
	for i := range quotas {
		byKey[quotas[i].key()] = &sums[i]
	}
	for _, g := range s.LiveGroups() {
		r := s.Loads[g.ID]
		if len(g.Ranges) == 0 {
			continue
		}
		complete = complete && r.Covers(g)
		if r == nil || len(r.Quotas) == 0 {
			continue
		}
		current := r.Basis.Served == g.Ranges.Digest()
		for _, share := range r.Quotas {
			if sum := byKey[share.key]; sum != nil {
				sum.Reported = min(sum.Reported+share.bytes, maxQuotaBytes)
				if current {
					sum.Certain = min(sum.Certain+share.bytes, maxQuotaBytes)
				}
			}
		}
	}
	return sums, complete
}
