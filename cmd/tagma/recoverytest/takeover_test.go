//go:build unix

package recoverytest

import (
	"errors"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/lab/locals3"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testport"
)

func TestCopyDoesNotTakeTheSeriesOfARunningCluster(t *testing.T) {
	o := newCluster(t, 1, func(*client.Genesis) {}).withBucket(locals3.Memory())
	o.server.Intercept(locals3.NoBlindOverwrites)
	const backup, refusal = "backup --incremental ", "since this cluster was restored"
	o.tagma(backup + "series")
	o.tagma(backup + seriesURL)
	o.tagma("restore series --spare-keys --dir copy --operator old/operator --node " + testport.Address(t))
	o.start("copy/node-*")
	restored := o.genesis("copy/client").CreatedAt()
	testcluster.Await(t, func() error {
		if time.Since(restored) < 1100*time.Millisecond {
			return errors.New("the second of the restore has not passed")
		}
		return nil
	})

	// The original comes first. It is idle, so only the backup itself shows that it runs.
	o.tagma(backup + "series")
	o.exits(1, refusal, backup+"series --dir copy")

	// The copy comes first.
	for range 2 {
		o.tagma(backup + seriesURL + " --dir copy")
		o.tagma("backup prune --keep 1 " + seriesURL)
	}
	o.exits(0, "000001-", "backup ls "+seriesURL)
	o.tagma(backup + seriesURL)
	o.exits(1, refusal, backup+seriesURL+" --dir copy")
	o.tagma("backup prune --keep 1 " + seriesURL)
	o.exits(0, o.nodes.Genesis.ID().String(), "verify "+seriesURL)
}
