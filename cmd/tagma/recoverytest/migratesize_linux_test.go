package recoverytest

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
)

// The nodes are processes, because a child's peak memory includes that of its parent at the time of the fork.
func TestMigrationOfAMillionKeysFitsANodesMemory(t *testing.T) {
	testenv.LongTier(t)
	const keys, batch, defaultBudget = 1_000_000, 125, 1 << 30
	c, tagma := createCluster(t, 1, func(*client.Genesis) {}), testcluster.Tagma(t)
	loaded := testcluster.Attach(t, c.path("old"))
	loaded.StartAll(tagma)
	x := c.client("old")
	for first := 0; first < keys; first += batch {
		var puts []kv.Op
		for i := first; i < first+batch; i++ {
			puts = append(puts, kv.Put{Key: fmt.Appendf(nil, "key/%07d", i), Value: fmt.Appendf(nil, "%0100d", i)})
		}
		_, _, err := x.Txn(t.Context(), kv.Txn{Then: puts})
		c.check(err)
	}
	c.tagma("backup saved")
	loaded.Stop(0)

	// Four nodes would take four times as long to execute the writes.
	c.tagma("restore saved --operator old/operator --spare-keys --dir four " + strings.Join(testcluster.AddressFlags(t, "--node", 4), " "))
	four := testcluster.Attach(t, c.path("four"))
	four.StartAll(tagma)
	c.tagma("put last acknowledged --dir four")
	c.tagma("status --wait --dir four")
	four.Kill(0, 1, 2, 3)

	cmd, began := c.cli.Command(strings.Fields("migrate --from four/node-0 four/node-1 four/node-2 four/node-3 --spare-keys --dir new")...), time.Now()
	if text, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, text)
	}
	peak := cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss << 10
	t.Logf("%v, of which %v on a CPU; at most %d MiB", time.Since(began), cmd.ProcessState.UserTime()+cmd.ProcessState.SystemTime(), peak>>20)
	if peak > defaultBudget {
		t.Errorf("the migration took %d MiB", peak>>20)
	}
	testcluster.Attach(t, c.path("new")).StartAll(tagma)
	c.exits(0, "acknowledged", "get last --dir new")
	c.exits(0, fmt.Sprint(keys), "get key/ --prefix --count-only -w fields --dir new")
}
