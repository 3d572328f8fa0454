package compat

import (
	"testing"

	"github.com/tagma-db/tagma/internal/test/testenv"
)

// TestRelease8Fixtures opens what scripts/fixtures.sh wrote with v0.8.
func TestRelease8Fixtures(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	version := 8
	t.Run(string(Release8Groups), func(t *testing.T) {
		c, _ := startGroups(t, Release8Groups)
		c.await("the end of the move", noneBusy) // it is past its deadline, so it may finish or be cancelled
		checkMovedContents(t, c, version)
		gateway := c.dynamoGateway(c.tagma, "client")
		checkStoredStream(gateway, c.Dir)
		checkOrders(gateway)
	})
	for _, f := range []Fixture{Release8FoundedOld, Release8Upgrading} {
		t.Run(string(f), func(t *testing.T) {
			c := startUnfinished(t, f)
			awaitVersion(c, version) // a begun upgrade finishes by itself
			checkContents(t, c.Dir)
			c.requireNoEvidence()
		})
	}
	t.Run("backup", func(t *testing.T) {
		c := restoreOnOneNode(t, Unpack(t, Release8FoundedOld), "backup")
		_, err := connect(t, c.Dir, "shop").Login(t.Context(), "root", "root-password") // the client has a new key
		check(t, err)
		checkRestoredContents(t, c.Dir)
	})
}
