package restore_test

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/test/readfault"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/node/internal/restore"
)

// Without consent, a restore replaces only a target that it has found empty.
func TestNoFailedReadMakesATargetLookEmpty(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	for _, version := range []int{protocol.V3, protocol.Newest} {
		g := testcluster.Genesis(1)
		g.Protocol = version
		s := newSavedTableIn(t, g)
		s.request.Replace = false
		readfault.Each(t, func(ctx context.Context) {
			if _, err := restore.Run(ctx, s.operator, s.request); err == nil {
				t.Error("the restore has succeeded")
			}
			s.expect("changed")
		})
		check(t, testcluster.Connect(t, s.Options).DeleteTable(t.Context(), "t"))
		testcluster.Until(t, "the empty target is replaced", func() bool { return s.run() == nil })
		s.expect("saved")
	}
}

// A delete-first restore deletes the shards that its backup lacks, but not the children of a restored shard.
// TestUnstagedRestoreDeletesTheChildrenOfALateSplit is the control.
func TestNoFailedReadMakesAChildAnOrphan(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	var s *savedTable
	readfault.Each(t, func(ctx context.Context) {
		if s == nil || !s.homeIsHidden() {
			s = newSavedTable(t)
			s.interrupt(s.shardServes)
			s.split()
		}
		_, err := restore.Run(ctx, s.operator, s.request)
		if len(s.children()) == 0 {
			t.Errorf("the children were deleted (%v)", err)
		}
	})
	s.expect("in a child")
}

func (s *savedTable) homeIsHidden() bool {
	all, err := s.conn.AllKeyspaces(s.t.Context())
	check(s.t, err)
	return !slices.ContainsFunc(all, func(k control.KeyspaceUsage) bool { return k.Name == "default/tables/t/" && !k.Deleting })
}

func (s *savedTable) shardServes(sent int64) bool {
	all, err := s.conn.AllKeyspaces(s.t.Context())
	if err != nil {
		s.t.Error(err)
	}
	return sent > 0 && slices.ContainsFunc(all, func(k control.KeyspaceUsage) bool { return strings.Contains(k.Name, "/tables/t/") && !k.Deleting })
}
