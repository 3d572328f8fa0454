package engine

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"runtime"
	"syscall"
	"testing"

	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// The benchmarks run package kv on an engine over Pebble, with slots and checkpoints as
// under load. Each iteration is a whole scenario, so use -benchtime 1x.
const (
	benchProtocol = 3
	slotOps       = 256
	boundaryRows  = 1 << 17
)

var benchPrefix = append([]byte{SpaceRows}, make([]byte, 33)...)

// keyspace is machine.Rows on an Engine, as the host provides them.
type keyspace struct {
	e      *Engine
	b      *testing.B
	buffer []byte
	jobs   []func()
	last   *Version
	seq    uint64
	ops    int
	random *rand.ChaCha8
}

// openKeyspace opens the store in dir with a node's default memory budget.
func openKeyspace(b *testing.B, dir string) *keyspace {
	const budget = memory.Default
	cache := storage.NewCache(budget.BlockCache(), budget.NodeCache())
	defer cache.Close()
	store := must(storage.OpenPebble(storage.Disk(), dir, storage.PebbleOptions{Cache: cache, MemTableBytes: uint64(budget.MemTable(1))}))
	k := &keyspace{b: b, seq: store.Applied(), random: rand.NewChaCha8([32]byte{})}
	k.e = must(Open(Options{Store: store, BufferBytes: budget.WriteBuffers(1), Run: func(work, done func()) { k.jobs = append(k.jobs, work, done) }}))
	k.checkpoint()
	b.Cleanup(func() {
		k.e.EndReads()
		k.e.Release(k.last)
		if err := store.Close(); err != nil {
			b.Error(err)
		}
	})
	return k
}

func (k *keyspace) key(key []byte) []byte {
	k.buffer = append(append(k.buffer[:0], benchPrefix...), key...)
	return k.buffer
}

func (k *keyspace) Protocol() int                 { return benchProtocol }
func (k *keyspace) Get(key []byte) ([]byte, bool) { return k.e.Get(k.key(key)) }
func (k *keyspace) Set(key, value []byte)         { k.e.Write(Set, k.key(key), value) }
func (k *keyspace) Add(key, value []byte)         { k.e.Write(Add, k.key(key), value) }
func (k *keyspace) Delete(key []byte)             { k.e.Write(Delete, k.key(key), nil) }

func (k *keyspace) ValueLength(key []byte) int {
	length, _ := k.e.Length(k.key(key))
	return length
}

func (k *keyspace) First(prefix []byte, rest int) (key, value []byte, ok bool) {
	key, value, ok = k.e.First(k.key(prefix), rest)
	return bytes.TrimPrefix(key, benchPrefix), value, ok
}

func (k *keyspace) scan(lo, hi []byte, back bool, yield func([]byte, func() []byte) bool) {
	k.e.Scan(bytes.Clone(k.key(lo)), bytes.Clone(k.key(hi)), back, func(key []byte, _ int, value func() []byte) bool {
		return yield(key[len(benchPrefix):], value)
	})
}

func (k *keyspace) ScanLazy(lo, hi []byte, yield func([]byte, func() []byte) bool) {
	k.scan(lo, hi, false, yield)
}

func (k *keyspace) Scan(lo, hi []byte, yield func(key, value []byte) bool) {
	k.scan(lo, hi, false, func(key []byte, value func() []byte) bool { return yield(key, value()) })
}

func (k *keyspace) ScanBack(lo, hi []byte, yield func(key, value []byte) bool) {
	k.scan(lo, hi, true, func(key []byte, value func() []byte) bool { return yield(key, value()) })
}

func (k *keyspace) checkpoint() {
	k.seq++
	old := k.last
	k.last = k.e.Freeze(k.seq, nil)
	k.e.Hash(k.last, true, nil, func(wire.Digest) {
		if old != nil {
			k.e.Release(old)
		}
		k.e.SaveUpTo(k.seq)
	})
	for ; len(k.jobs) > 0; k.jobs = k.jobs[1:] {
		k.jobs[0]()
	}
}

// nextSlot reports whether the new slot began with background work.
func (k *keyspace) nextSlot() bool {
	k.e.EndSlot(k.seq, nil)
	k.e.EndReads()
	if rows, _ := k.e.Buffered(); rows >= boundaryRows {
		k.checkpoint()
	}
	due := kv.Machine{}.Due(k) == 1
	if due {
		kv.Machine{}.Expire(k, 1)
	}
	return due
}

func (k *keyspace) do(op []byte) []byte {
	if k.ops++; k.ops%slotOps == 0 {
		k.nextSlot()
	}
	result := kv.Machine{}.Execute(k, machine.Call{Op: op, Time: 1, Protocol: benchProtocol})
	if code := kv.Code(result[0]); code != kv.CodeOK {
		k.b.Fatal(code)
	}
	return result
}

func (k *keyspace) revision() int64 { return int64(kv.Machine{}.Version(k)) }

// puts returns encoded puts of incompressible values to scattered keys.
func (k *keyspace) puts(count, size int, lease int64) (ops [][]byte) {
	value := make([]byte, size)
	for i := range uint64(count) {
		must(k.random.Read(value))
		ops = append(ops, kv.Put{Key: fmt.Appendf(nil, "%016x", i*0x9e3779b97f4a7c15), Value: value, Lease: lease}.Encode())
	}
	return ops
}

func (k *keyspace) repeat(times int, ops [][]byte) {
	for range times {
		for _, op := range ops {
			k.do(op)
		}
	}
}

// measure reports the CPU time and the allocations of the process for each of count keys.
func (k *keyspace) measure(name string, count int, work func()) {
	used := func() (nanoseconds int64, allocations uint64) {
		var usage syscall.Rusage
		var stats runtime.MemStats
		check(k.e.backend, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
		runtime.ReadMemStats(&stats)
		return usage.Utime.Nano() + usage.Stime.Nano(), stats.Mallocs
	}
	cpuBefore, before := used()
	work()
	cpuAfter, after := used()
	k.b.ReportMetric(float64(cpuAfter-cpuBefore)/float64(count), name+"-cpu-ns/key")
	k.b.ReportMetric(float64(after-before)/float64(count), name+"-allocs/key")
}

// BenchmarkPuts leaves out checkpoints.
func BenchmarkPuts(b *testing.B) {
	for b.Loop() {
		k := openKeyspace(b, b.TempDir())
		ops := k.puts(10_000, 128, 0)
		k.measure("insert", len(ops), func() { k.repeat(1, ops) })
		k.measure("overwrite", 5*len(ops), func() { k.repeat(5, ops) })
	}
}

// BenchmarkHotPuts overwrites few keys without compacting, and has as many puts between two
// checkpoints as a busy cluster has in two seconds.
func BenchmarkHotPuts(b *testing.B) {
	const checkpoints, times = 10, 3
	for b.Loop() {
		k := openKeyspace(b, b.TempDir())
		ops := k.puts(10_000, 128, 0)
		k.measure("all", checkpoints*times*len(ops), func() {
			for range checkpoints {
				k.repeat(times, ops)
				k.checkpoint()
			}
		})
	}
}

func BenchmarkOverwriteWithCompaction(b *testing.B) {
	const rounds, times = 2, 20
	for b.Loop() {
		k := openKeyspace(b, b.TempDir())
		ops := k.puts(10_000, 128, 0)
		k.repeat(times, ops)
		k.measure("all", rounds*times*len(ops), func() {
			for range rounds {
				k.do(kv.Compact{Revision: k.revision()}.Encode())
				k.repeat(times, ops)
			}
		})
	}
}

// BenchmarkLargeDelete deletes saved keys, and reads the events as a watch does.
func BenchmarkLargeDelete(b *testing.B) {
	all := kv.DeleteRange{Interval: kv.Interval{Key: []byte{0}, End: []byte{0}}}
	for _, c := range []struct {
		name        string
		count, size int
		lease       int64
		op          kv.Op
		previous    bool
	}{
		{"range", 100_000, 16, 0, all, false},
		{"lease", 100_000, 16, 1, kv.Revoke{ID: 1}, false},
		{"previous", 6500, 5 << 10, 0, all, true},
	} {
		b.Run(c.name, func(b *testing.B) {
			for b.Loop() {
				k := openKeyspace(b, b.TempDir())
				k.do(kv.Grant{ID: 1, TTL: 3600}.Encode())
				k.repeat(1, k.puts(c.count, c.size, c.lease))
				k.checkpoint()
				k.measure("delete", c.count, func() {
					for k.do(c.op.Encode()); k.nextSlot(); {
					}
					k.checkpoint()
				})
				k.measure("watch", c.count, func() {
					op := kv.Changes{From: kv.Position{Revision: k.revision()}, To: k.revision(), PrevKV: c.previous}
					for op.From.Revision == op.To {
						op.From = must(kv.DecodeResult(k.do(op.Encode()))).Reply.(kv.ChangesReply).Next
					}
				})
			}
		})
	}
}
