//go:build scaleout

package restore_test

import (
	"context"
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

// wideKeyspaces each get one new key from every transaction.
type wideKeyspaces []string

func newKey() kv.Txn { return kv.Txn{Then: []kv.Op{kv.Put{Key: fmt.Append(nil, rand.Uint64())}}} }

func (names wideKeyspaces) write(ctx context.Context, c *client.Client) error {
	var parts []client.Part
	for _, name := range names {
		parts = append(parts, c.Keyspace(name).Part(newKey()))
	}
	_, err := c.Transact(ctx, parts...)
	return err
}

// abandon prepares only the first half of a transaction's parts, so its coordinator keeps a record.
func (names wideKeyspaces) abandon(b *bank) {
	part := newKey()
	m := twophase.Manifest{Client: auth.NewSigner(b.Options.Key).Public(), Deadline: time.Now().UnixMilli() + twophase.Window - 1000}
	for _, name := range names {
		m.Parts = append(m.Parts, twophase.Member{Keyspace: name, Digest: sha256.Sum256(part.Encode())})
	}
	for _, name := range names[:len(names)/2] {
		_, err := b.client.Keyspace(name).Execute(b.t.Context(), kv.Prepare{Manifest: m.Encode(), Part: part})
		check(b.t, err)
	}
}

// requireWhole restores a cluster, which must commit a further transaction, and have at least so many whole ones before that.
func (names wideKeyspaces) requireWhole(b *bank, backup string, least int64) {
	b.t.Helper()
	dir := filepath.Join(b.t.TempDir(), "restored")
	s, err := node.Restore(nil, backup, node.NewCluster{Dir: dir, Operator: filepath.Join(b.Dir, "operator")})
	check(b.t, err)
	for id := range 4 {
		b.StartDir(filepath.Join(dir, fmt.Sprint("node-", id)), node.Options{})
	}
	defer b.StopAll()
	c := testcluster.Connect(b.t, client.Options{Genesis: s.Created, Key: b.Options.Key, Timeout: time.Minute})
	check(b.t, names.write(b.t.Context(), c))
	var counts []int64
	for _, name := range names {
		found, _, err := c.Keyspace(name).Range(b.t.Context(), kv.Range{Interval: kv.Interval{Key: []byte{0}, End: []byte{0}}, CountOnly: true})
		check(b.t, err)
		counts = append(counts, found.Count-1)
	}
	if slices.Min(counts) != slices.Max(counts) || counts[0] < least {
		b.t.Errorf("I20: after %d transactions, the keyspaces of %s have %v keys", least, filepath.Base(backup), counts)
	}
}

func TestBackupsHoldWholeWideTransactions(t *testing.T) {
	t.Parallel()
	b, dir := newBank(t), t.TempDir()
	var names wideKeyspaces
	for i := range 2*twophase.NarrowParts + 4 { // beyond one word of a set of peers
		names = append(names, fmt.Sprint("wide", i))
	}
	operator, patient := b.Options, b.Options
	operator.Key, patient.Timeout = b.Key("operator"), time.Minute
	writer := testcluster.Connect(t, patient)

	var stop atomic.Bool
	var callers sync.WaitGroup
	endWrites := func() { stop.Store(true); callers.Wait() }
	defer endWrites()
	for range 2 {
		callers.Go(func() {
			for !stop.Load() {
				if err := names.write(t.Context(), writer); err != nil {
					t.Error(err)
					return
				}
				b.booked.Add(1)
			}
		})
	}
	testcluster.Until(t, "a few transactions", func() bool { return b.booked.Load() >= 4 })
	before, busy, partial := b.booked.Load(), filepath.Join(dir, "busy"), filepath.Join(dir, "partial")
	_, err := node.BackupOptions{}.Full(t.Context(), operator, busy)
	check(t, err)
	endWrites()

	names.abandon(b)
	_, err = node.BackupOptions{AllowPartialTransactions: true}.Full(t.Context(), operator, partial)
	check(t, err)
	b.StopAll()
	names.requireWhole(b, busy, before)
	names.requireWhole(b, partial, b.booked.Load())
}
