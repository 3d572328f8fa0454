package exec

import (
	"crypto/sha256"
	"slices"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/state/twophase"
)

// fenceStatements are the notices that one seat has stated about transactions without a record, and
// that lack further witnesses. The group keeps them, because a faulty member could otherwise leave
// rows under any ID in any keyspace. Here it displaces only its own statements.
type fenceStatements struct {
	group, epoch uint64
	notices      []wire.Digest // oldest first; at most control.MaxNotices
}

func (f *fenceStatements) Code(c *codec.Coder) {
	codec.Numbers(c, &f.group, &f.epoch)
	codec.List(c, &f.notices, control.MaxNotices, codec.Hash)
}

// fences is twophase.Ledger.Fences for any keyspace. It makes no row.
func (s *commits) fences(n twophase.Notice) bool {
	if !n.Kind.Urgent() {
		return false
	}
	keyspace := []byte(n.To)
	if l := s.existing(keyspace); l != nil {
		return l.Fences(n)
	}
	_, served := s.c.state.Serves(keyspace)
	return served && twophase.Open(s.c.ledgerEnv(s.t, keyspace)).Fences(n)
}

// fence delivers a notice for which fences holds.
func (s *commits) fence(n twophase.Notice) { s.t.metered([]byte(n.To)).Ledger(true).Deliver(n) }

// witnessFences is twophase.Ledger.Witness for such notices [I13].
func (s *commits) witnessFences(list []twophase.Notice, by twophase.Seat) {
	if len(list) == 0 {
		return
	}
	rows, seats := s.t.groupSessions(), make([]fenceStatements, by.Size)
	witnesses := map[wire.Digest]int{}
	for i := range seats {
		f := &seats[i]
		if raw, ok := rows.Get([]byte{rowFenceStatements, byte(i)}); ok {
			codec.MustDecode(raw, f)
		}
		if f.group != by.Group || f.epoch != by.Epoch {
			*f = fenceStatements{group: by.Group, epoch: by.Epoch}
		}
		for _, digest := range f.notices {
			witnesses[digest]++
		}
	}
	own := &seats[by.Index]
	settled := func(digest wire.Digest) bool { return witnesses[digest] >= by.Size.Weak() }
	for _, n := range list {
		digest := wire.Digest(sha256.Sum256(codec.Encode(&n)))
		if s.t.spent() || slices.Contains(own.notices, digest) {
			continue
		}
		own.notices = append(own.notices, digest)
		witnesses[digest]++
		if settled(digest) {
			s.fence(n)
		}
	}
	for i := range seats {
		f, key := &seats[i], []byte{rowFenceStatements, byte(i)}
		before := len(f.notices)
		f.notices = slices.DeleteFunc(f.notices, settled)
		f.notices = f.notices[max(0, len(f.notices)-control.MaxNotices):]
		if len(f.notices) == 0 {
			rows.Delete(key)
		} else if f == own || len(f.notices) < before {
			rows.Set(key, codec.Encode(f))
		}
	}
}

// unused reports whether a keyspace has nothing but its usage row. A manifest may name any
// keyspace, so a fence must leave nothing in one that no client has used.
func (t *tracked) unused(u *usage) bool {
	unused := u.counted && u.bytes == 0 && !u.deleting
	if unused {
		t.scopeOf(u.hash, partSessions).Scan([]byte{rowSession}, nil, func(_, _ []byte) bool {
			unused = false
			return false
		})
	}
	return unused
}
