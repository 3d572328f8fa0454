package engine

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"syscall"
	"testing"

	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/kv"
)

var (
	growthDir   = flag.String("growth-dir", "", "directory of a store that BenchmarkGrowth adds to and keeps (default: a temporary one)")
	growthSteps = flag.Int("growth-steps", 6, "number of samples that BenchmarkGrowth takes")
	growthStep  = flag.Int("growth-step", 200_000, "inserts between two samples of BenchmarkGrowth")
)

const (
	insertsPerTxn        = 100
	insertsPerCheckpoint = 50_000 // about what a single node inserts in two seconds
)

// BenchmarkGrowth inserts random keys, as the growth workload of module bench does, and
// prints the cost of each step.
func BenchmarkGrowth(b *testing.B) {
	defer debug.SetGCPercent(debug.SetGCPercent(50))
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(memory.Default.Heap()))
	for b.Loop() {
		dir := cmp.Or(*growthDir, b.TempDir())
		k := openKeyspace(b, dir)
		for range *growthSteps {
			before := k.usage()
			for range *growthStep / insertsPerTxn {
				if k.do(k.inserts()); k.inserted()%insertsPerCheckpoint == 0 {
					k.checkpoint()
				}
			}
			after := k.usage()
			cpu := after.Utime.Nano() + after.Stime.Nano() - before.Utime.Nano() - before.Stime.Nano()
			fmt.Printf("%9d keys: %5.1f CPU µs and %5d bytes written per insert, peak memory %4d MiB, tables %4d MiB, trees %4d MiB\n",
				k.inserted(), float64(cpu)/1e3/float64(*growthStep), (after.Oublock-before.Oublock)*512/int64(*growthStep),
				after.Maxrss>>10, fileBytes(dir, "*.sst")>>20, fileBytes(dir, "*.tree")>>20)
		}
	}
}

func (k *keyspace) usage() (usage syscall.Rusage) {
	check(k.e.backend, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return usage
}

func (k *keyspace) inserted() int64 { return (k.revision() - 1) * insertsPerTxn }

// inserts returns a transaction that puts the next keys, of 35 bytes each.
func (k *keyspace) inserts() []byte {
	puts, values, first := make([]kv.Op, insertsPerTxn), make([]byte, insertsPerTxn*128), k.inserted()
	must(k.random.Read(values))
	for i := range puts {
		sum := sha256.Sum256(binary.BigEndian.AppendUint64(nil, uint64(first)+uint64(i)))
		puts[i] = kv.Put{Key: fmt.Appendf(nil, "/k/%x", sum[:16]), Value: values[128*i:][:128]}
	}
	return kv.Txn{Then: puts}.Encode()
}

// fileBytes skips the files that a compaction removes meanwhile.
func fileBytes(dir, pattern string) (size int64) {
	for _, path := range must(filepath.Glob(filepath.Join(dir, pattern))) {
		if info, err := os.Stat(path); err == nil {
			size += info.Size()
		}
	}
	return size
}
