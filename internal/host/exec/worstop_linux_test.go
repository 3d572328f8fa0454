//go:build timed

package exec

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/lab/wideops"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/kv"
)

const longestSlot = 100 * time.Millisecond

// contents is what a shard holds before the search.
type contents struct {
	name                 string
	keys                 int
	keyBytes, valueBytes int
	lease                int64
	change               func(x *fullShard) // may be nil
}

var searchedContents = []contents{
	{name: "small", keys: 400_000, keyBytes: 8, valueBytes: 1},
	{name: "near-values", keys: 150_000, keyBytes: 8, valueBytes: 512},
	{name: "far-values", keys: 150_000, keyBytes: 8, valueBytes: 513},
	{name: "large-values", keys: 2_000, keyBytes: 8, valueBytes: 100_000},
	{name: "medium-keys", keys: 100_000, keyBytes: 200, valueBytes: 1},
	{name: "long-keys", keys: 6_000, keyBytes: kv.MaxKey, valueBytes: 1},
	{name: "leased", keys: 150_000, keyBytes: 8, valueBytes: 1, lease: 1},
	{name: "tombstones", keys: 200_000, keyBytes: 8, valueBytes: 1, change: (*fullShard).deleteMostKeys},
	{name: "confined-user", keys: 150_000, keyBytes: 8, valueBytes: 1, lease: 1, change: (*fullShard).confine},
	{name: "users", keys: 1, keyBytes: 8, change: (*fullShard).addUsers},
}

// fullShard is a table on Pebble, with a node's default memory budget.
type fullShard struct {
	*table
	keys [][]byte // ascending
	jobs []func()
	last *engine.Version
	user string // for whom habits ask, unless it is empty
}

func newFullShard(t *testing.T, c contents) *fullShard {
	const budget = memory.Default
	cache := storage.NewCache(budget.BlockCache(), budget.NodeCache())
	defer cache.Close()
	store, err := storage.OpenPebble(storage.Disk(), t.TempDir(), storage.PebbleOptions{Cache: cache, MemTableBytes: uint64(budget.MemTable(1))})
	if err != nil {
		t.Fatal(err)
	}
	x := &fullShard{table: newTable(t, 0, 0)}
	rows, err := engine.Open(engine.Options{Store: store, BufferBytes: budget.WriteBuffers(1), Run: func(work, done func()) { x.jobs = append(x.jobs, work, done) }})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		rows.EndReads()
		rows.Release(x.last)
		if err := store.Close(); err != nil {
			t.Error(err)
		}
	})
	x.Executor = New(x.Options, &State{Rows: rows}, x.epoch)
	x.numbers = map[string]uint64{}
	x.expect(kv.CodeOK, x.root, kv.InitShard{Header: x.header.Encode()})
	x.expect(kv.CodeOK, x.root, kv.Grant{ID: 1, TTL: kv.MaxTTL})
	for i := range c.keys {
		x.keys = append(x.keys, append(bytes.Repeat([]byte{'k'}, c.keyBytes-8), fmt.Appendf(nil, "%08d", i)...))
	}
	random, value := rand.NewChaCha8([32]byte{}), make([]byte, c.valueBytes)
	x.inTransactions(rand.New(random).Perm(c.keys), c.keyBytes+c.valueBytes, func(key []byte) kv.Op {
		_, _ = random.Read(value) // it never fails
		return kv.Put{Key: key, Value: bytes.Clone(value), Lease: c.lease}
	})
	if c.change != nil {
		c.change(x)
	}
	x.save()
	return x
}

func (x *fullShard) inTransactions(indexes []int, opBytes int, op func(key []byte) kv.Op) {
	for some := range slices.Chunk(indexes, min(kv.MaxTxnOps, (1<<20)/opBytes)) {
		var txn kv.Txn
		for _, i := range some {
			txn.Then = append(txn.Then, op(x.keys[i]))
		}
		x.expect(kv.CodeOK, x.root, txn)
		if rows, size := x.state.Rows.Buffered(); rows > 1<<17 || size > 32<<20 {
			x.save()
		}
	}
}

// save moves the write buffer to the trees and the store.
func (x *fullShard) save() {
	rows, seq, old := x.state.Rows, x.state.Seq, x.last
	rows.EndReads()
	x.last = rows.Freeze(seq, x.state.Encode())
	rows.Hash(x.last, true, nil, func(wire.Digest) {
		if old != nil {
			rows.Release(old)
		}
		rows.SaveUpTo(seq)
	})
	for ; len(x.jobs) > 0; x.jobs = x.jobs[1:] {
		x.jobs[0]()
	}
	x.batch()
}

// deleteMostKeys leaves stretches of tombstones that are too short for a scan to skip.
func (x *fullShard) deleteMostKeys() {
	indexes := slices.DeleteFunc(rand.New(rand.NewPCG(1, 1)).Perm(len(x.keys)), func(i int) bool { return i%16 == 0 })
	x.inTransactions(indexes, 8, func(key []byte) kv.Op { return kv.DeleteRange{Interval: kv.Key(key)} })
}

// addUsers gives all users roles in turn, with the names that habits draw, until no more are allowed.
func (x *fullShard) addUsers() {
	name := func(i int) string {
		return (strconv.FormatInt(int64(i+1), 36) + strings.Repeat("-", kv.MaxName))[:kv.MaxName]
	}
	const users, roles = 4096, 24
	for i := range users {
		x.expect(kv.CodeOK, x.root, kv.Access{Do: kv.UserAdd, User: name(i)})
	}
	for role := range roles {
		x.expect(kv.CodeOK, x.root, kv.Access{Do: kv.RoleAdd, Role: name(role)})
		for i := range users {
			if r, _ := x.try(x.root, kv.Access{Do: kv.UserGrant, User: name(i), Role: name(role)}); r.Code != kv.CodeOK {
				return
			}
		}
		x.save()
	}
}

// confine has habits ask as a user with many permissions. They leave out no stored key, but have
// gaps, so that each key of a lease is checked.
func (x *fullShard) confine() {
	const permissions = 4000
	for id := range int64(10_000) {
		x.expect(kv.CodeOK, x.root, kv.Grant{ID: id + 2, TTL: kv.MaxTTL})
		x.expect(kv.CodeOK, x.root, kv.Put{Key: x.keys[id*7], Lease: id + 2})
	}
	x.user = "user"
	x.expect(kv.CodeOK, x.root, kv.Access{Do: kv.RoleAdd, Role: x.user})
	x.expect(kv.CodeOK, x.root, kv.Access{Do: kv.UserAdd, User: x.user, Secret: kv.Secret{Key: x.client.Public()}})
	x.expect(kv.CodeOK, x.root, kv.Access{Do: kv.UserGrant, User: x.user, Role: x.user})
	for keys := range slices.Chunk(x.keys, len(x.keys)/permissions) {
		span := kv.Interval{Key: keys[0], End: slices.Concat(keys[len(keys)-1], []byte{0})}
		x.expect(kv.CodeOK, x.root, kv.Access{Do: kv.RoleGrant, Role: x.user, Permission: kv.Permission{Interval: span, Read: true, Write: true}})
	}
	x.enableAccess()
	x.expect(kv.CodeOK, x.root, kv.As{User: x.user, Op: kv.Range{Interval: kv.Key(x.keys[0])}})
}

// finding is the most expensive slot of a habit.
type finding struct {
	cpu    time.Duration
	op     string
	result string
	habit  string
}

func threadTime(t *testing.T) time.Duration {
	var now unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &now); err != nil {
		t.Fatal(err)
	}
	return time.Duration(now.Nano())
}

// follow executes some operations of a habit, each in a slot of its own, on a scratch copy of the shard.
// It sends one again while it waits, as a client would.
func (x *fullShard) follow(seed uint64, lead int) (slots []finding) {
	const operations, repeats = 3, 16
	x.state.Rows.EndReads()
	scratch := *x.table
	scratch.solo, scratch.numbers = new(*x.solo), maps.Clone(x.numbers)
	scratch.Executor = New(x.Options, &State{Record: x.state.Record, Rows: x.state.Rows.Overlay()}, x.epoch)
	defer scratch.state.Rows.EndReads()
	random := rand.New(rand.NewPCG(seed, uint64(lead)))
	h := wideops.New(wideops.Options{Client: x.client.Public(), Prefix: string(x.root), Lead: lead,
		RequestBytes: []int{8 << 10, 8 << 10, 64 << 10, 256 << 10}[random.IntN(4)], Choose: random.IntN, Stored: x.keys})
	for range operations {
		op := h.Next(x.wall).Ops[0].(kv.InShard)
		if inner, ok := op.Op.(kv.InShard); ok {
			op = inner
		}
		raw := op.Encode()
		if x.user != "" {
			raw = kv.InShard{Op: kv.As{User: x.user, Op: op.Op}}.Encode()
		}
		for result := "waits"; result == "waits" && len(slots) < operations*repeats && len(raw) <= kv.OpCeiling; {
			q := scratch.next(x.root, 2, raw)
			began := threadTime(x.t)
			reply := scratch.ask(q)
			cpu := threadTime(x.t) - began
			if results, err := message.DecodeResults(reply.Result, 1); err != nil {
				result = fmt.Sprint("status ", reply.Status)
			} else if len(results[0]) > 0 {
				result = fmt.Sprint("code ", results[0][0])
			}
			slots = append(slots, finding{cpu, fmt.Sprintf("%T of %d bytes", op.Op, len(raw)), result, h.String()})
		}
	}
	return slots
}

// worstOf returns the most expensive slot of a habit. A slow one counts with the least time of three
// runs, because the thread also pays for whatever garbage collection happens to be due.
func (x *fullShard) worstOf(seed uint64, lead int) finding {
	byTime := func(a, b finding) int { return cmp.Compare(a.cpu, b.cpu) }
	slots := append(x.follow(seed, lead), finding{})
	for run := 1; run < 3 && slices.MaxFunc(slots, byTime).cpu > longestSlot/2; run++ {
		for i, again := range x.follow(seed, lead) {
			slots[i].cpu = min(slots[i].cpu, again.cpu)
		}
	}
	return slices.MaxFunc(slots, byTime)
}

// TestWorstOperation searches for the operation that holds a node's loop longest under the default limits.
// It measures time, and so runs only as `make worst-operation`.
func TestWorstOperation(t *testing.T) {
	first, err := strconv.ParseUint(cmp.Or(os.Getenv("WORST_SEED"), "1"), 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	habits, err := strconv.ParseUint(cmp.Or(os.Getenv("WORST_HABITS"), "2"), 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range searchedContents {
		t.Run(c.name, func(t *testing.T) {
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			x := newFullShard(t, c)
			var worst []finding
			for lead := range wideops.Kinds() {
				var found []finding
				for seed := range habits * wideops.Variety(lead) {
					found = append(found, x.worstOf(first<<32+seed, lead))
				}
				slices.SortFunc(found, func(a, b finding) int { return cmp.Compare(b.cpu, a.cpu) })
				worst = append(worst, found[:min(3, len(found))]...)
			}
			slices.SortFunc(worst, func(a, b finding) int { return cmp.Compare(b.cpu, a.cpu) })
			for i, f := range worst {
				if f.cpu >= longestSlot {
					t.Errorf("%v for a %s (%s): %s", f.cpu.Round(time.Millisecond), f.op, f.result, f.habit)
				} else if i < 3 {
					t.Logf("%v for a %s (%s): %s", f.cpu.Round(time.Millisecond), f.op, f.result, f.habit)
				}
			}
		})
	}
}
