package console

import (
	"bytes"
	"context"
	"slices"

	"github.com/tagma-db/tagma/kv"
)

// The replicas refuse a whole range if its user may not read a part of it. The key browser then asks for the user's
// permissions, and lists the keys of those. The replicas still check each read.

// maxReadsPerPage bounds the permitted ranges that one page reads.
const maxReadsPerPage = keysPerPage

// span is the keys from lo up to, and without, hi. A nil hi stands for no end.
type span struct{ lo, hi []byte }

func spanOf(i kv.Interval) span {
	switch {
	case len(i.End) == 0:
		return span{i.Key, append(slices.Clip(i.Key), 0)}
	case bytes.Equal(i.End, []byte{0}):
		return span{i.Key, nil}
	}
	return span{i.Key, i.End}
}

func (s span) interval() kv.Interval {
	switch {
	case s.hi == nil:
		return kv.Interval{Key: s.lo, End: []byte{0}}
	case bytes.Equal(s.hi, spanOf(kv.Key(s.lo)).hi):
		return kv.Key(s.lo)
	}
	return kv.Interval{Key: s.lo, End: s.hi}
}

func (s span) endsAfter(key []byte) bool { return s.hi == nil || bytes.Compare(s.hi, key) > 0 }

// clip sorts some spans, and returns their parts that lie within s. Those are ascending and disjoint.
func (s span) clip(spans []span) (parts []span) {
	slices.SortFunc(spans, func(a, b span) int { return bytes.Compare(a.lo, b.lo) })
	for _, part := range spans {
		if bytes.Compare(part.lo, s.lo) < 0 {
			part.lo = s.lo
		}
		if s.hi != nil && part.endsAfter(s.hi) {
			part.hi = s.hi
		}
		if !part.endsAfter(part.lo) {
			continue
		}
		if parts = append(parts, part); part.hi == nil {
			break
		}
		s.lo = part.hi
	}
	return parts
}

// readable returns the parts of an interval that a user's roles may read.
func (x *reader) readable(ctx context.Context, user string, keys kv.Interval) ([]span, error) {
	ask := func(op kv.Access) (kv.AccessReply, error) {
		result, err := x.holder.Execute(ctx, op)
		reply, _ := result.Reply.(kv.AccessReply)
		return reply, err
	}
	roles, err := ask(kv.Access{Do: kv.UserGet, User: user})
	if err != nil {
		return nil, err
	}
	var spans []span
	for _, name := range roles.Names {
		role, err := ask(kv.Access{Do: kv.RoleGet, Role: name})
		if err != nil {
			return nil, err
		}
		for _, p := range role.Permissions {
			if p.Read {
				spans = append(spans, spanOf(p.Interval))
			}
		}
	}
	return spanOf(keys).clip(spans), nil
}

// readablePage is page for the keys that a user may read. It fails with kv.CodeDenied if the range has none of those.
func (x *reader) readablePage(ctx context.Context, user string, op kv.Range) (kv.RangeReply, int64, error) {
	var page kv.RangeReply
	var revision int64
	spans, err := x.readable(ctx, user, op.Interval)
	if err != nil {
		return page, 0, err
	} else if len(spans) == 0 {
		return page, 0, kv.CodeDenied
	}
	for i, s := range spans {
		if i == maxReadsPerPage || len(page.KVs) >= keysPerPage {
			page.Next = s.lo
			break
		}
		op.Interval, op.Limit = s.interval(), int64(keysPerPage-len(page.KVs))
		part, at, err := x.page(ctx, op)
		if err != nil {
			return page, 0, err
		}
		revision, op.Revision = at, at // so that the page shows one state
		page.KVs, page.Next, page.Rest = append(page.KVs, part.KVs...), part.Next, part.Rest
		if len(page.Next) > 0 || len(page.Rest) > 0 {
			break
		}
	}
	return page, revision, nil
}
