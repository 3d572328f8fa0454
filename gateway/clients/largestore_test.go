//go:build largestore

package clients

import (
	"crypto/rand"
	"fmt"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
)

// TestListsOfALargeStore lists a store of ten times a node's memory budget, beside writes and a reader that stalls.
// BUDGET is in MiB. With the default budget, the test needs 15 GB of disk.
func TestListsOfALargeStore(t *testing.T) {
	const valueBytes, perTxn = 16 << 10, 64
	budgetMiB := amount("BUDGET", int(memory.Default>>20))
	keys := 10 * budgetMiB << 20 / valueBytes
	t.Setenv("GOGC", "")
	t.Setenv("GOMEMLIMIT", "")
	dir := filepath.Join(t.TempDir(), "cluster")
	testcluster.NewCLI(t, binary).Init(dir, 1).StartAll(binary, "--memory", fmt.Sprint(budgetMiB, "MiB"))
	connect := func() *client.Client {
		return testcluster.Connect(t, client.Options{Dir: dir, Timeout: 5 * time.Minute})
	}
	writer := connect()
	_, _, err := writer.Put(t.Context(), kv.Put{Key: []byte("started")}) // the node has then written its PID
	check(t, err)
	usage := &peakMemory{pid: nodePID(t, dir, 0)}
	write := func(count int) {
		for first := 0; first < count; first += perTxn {
			var txn kv.Txn
			for i := range perTxn {
				value := make([]byte, valueBytes)
				_, _ = rand.Read(value) // it never fails
				txn.Then = append(txn.Then, kv.Put{Key: fmt.Appendf(nil, "k%06d", first+i), Value: value})
			}
			_, _, err := writer.Txn(t.Context(), txn)
			check(t, err)
			usage.sample(t)
		}
	}
	write(keys)
	loaded := usage.sample(t)

	var readers sync.WaitGroup
	written := make(chan struct{})
	for _, stalls := range []bool{false, true} {
		reader, listed := connect(), 0
		readers.Go(func() {
			err := reader.Pages(t.Context(), kv.Range{Interval: kv.Prefix([]byte("k"))}, func(page kv.RangeReply, _ int64) error {
				listed += len(page.KVs)
				usage.sample(t)
				if stalls {
					<-written
				}
				return nil
			})
			if err != nil || listed != keys {
				t.Errorf("listed %d of %d keys: %v", listed, keys, err)
			}
		})
	}
	write(keys / 10)
	close(written)
	readers.Wait()
	used := usage.sample(t)
	t.Logf("peak memory besides code: %d MiB after loading, %d MiB after listing; with code: %d MiB", loaded, used, usage.resident)
	if used > budgetMiB {
		t.Errorf("the node has used %d MiB of a budget of %d MiB", used, budgetMiB)
	}
}

// peakMemory follows the peak memory of a process without the program's own pages, which the kernel
// can drop at any time. So it subtracts those that were resident when the peak rose. Subtracting
// those that are left at the end would count the dropped pages as data.
type peakMemory struct {
	pid int

	mu             sync.Mutex
	resident, data int // peaks in MiB, with and without the program's pages
}

// sample returns the peak so far, in MiB.
func (m *peakMemory) sample(t *testing.T) int {
	m.mu.Lock()
	defer m.mu.Unlock()
	if resident := peak(t, m.pid); resident > m.resident {
		m.resident, m.data = resident, max(m.data, resident-status(t, m.pid, "RssFile:"))
	}
	m.data = max(m.data, status(t, m.pid, "RssAnon:")) // data may grow into the room of dropped pages
	return m.data
}
