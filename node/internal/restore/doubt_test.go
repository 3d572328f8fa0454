package restore_test

import (
	"context"
	"testing"

	"github.com/tagma-db/tagma/internal/test/readfault"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/node/internal/restore"
)

// Without consent, a restore replaces only a target that it has found empty.
func TestNoFailedReadMakesATargetLookEmpty(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	s := newSavedTable(t, testcluster.Genesis(1))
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
