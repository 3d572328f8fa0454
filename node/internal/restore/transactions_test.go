//go:build scaleout

package restore_test

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
	"github.com/tagma-db/tagma/node/internal/restore"
)

// bank books each transfer as one key in debits and one in credits. They are in the first and
// the last of more groups than a backup copies at once.
type bank struct {
	*testcluster.Cluster
	t               *testing.T
	client          *client.Client
	debits, credits string
	booked          atomic.Int64
}

func newBank(t *testing.T) *bank {
	const groups = 5
	g := testcluster.Genesis(4)
	g.Settings = map[string]string{"rebalance": "off"}
	for id := range uint64(groups) {
		g.Groups = append(g.Groups, files.GenesisGroup{ID: id, Nodes: []int{0, 1, 2, 3}, Ranges: directory.Ranges{{Lo: directory.Space * id / groups, Hi: directory.Space * (id + 1) / groups}}})
	}
	nameIn := func(group int) string {
		for i := 0; ; i++ {
			if name := fmt.Sprint(i); g.Groups[group].Ranges.Has(directory.Position([]byte(name))) {
				return name
			}
		}
	}
	c := testcluster.Start(t, g, node.Options{})
	return &bank{Cluster: c, t: t, client: testcluster.Connect(t, c.Options), debits: nameIn(0), credits: nameIn(groups - 1)}
}

// prepare sends the parts of a new transfer to some of its keyspaces, and cancels it if one refuses.
func (b *bank) prepare(to ...string) (accepted bool) {
	part := kv.Txn{Then: []kv.Op{kv.Put{Key: fmt.Append(nil, rand.Uint64())}}}
	digest := sha256.Sum256(part.Encode())
	m := twophase.Manifest{Client: auth.NewSigner(b.Options.Key).Public(), Deadline: time.Now().UnixMilli() + twophase.Window/2,
		Parts: []twophase.Member{{Keyspace: b.debits, Digest: digest}, {Keyspace: b.credits, Digest: digest}}}
	for _, keyspace := range to {
		_, err := b.client.Keyspace(keyspace).Execute(context.Background(), kv.Prepare{Manifest: m.Encode(), Part: part})
		if errors.Is(err, kv.CodeConflict) || errors.Is(err, kv.CodeDeadline) {
			if _, err = b.client.Keyspace(b.debits).Execute(context.Background(), kv.Cancel{Manifest: m.Encode()}); err == nil {
				return false
			}
		}
		if err != nil {
			b.t.Error(err)
			return false
		}
	}
	return true
}

func (b *bank) transfer() (done bool) {
	if done = b.prepare(b.debits, b.credits); done {
		b.booked.Add(1)
	}
	return done
}

// backUp requires a backup to have both halves of its transfers, and all that were acknowledged before it.
func (b *bank) backUp(o node.BackupOptions, incremental bool, dir string) {
	b.t.Helper()
	before, options := b.booked.Load(), b.Options
	options.Key = b.Key("operator")
	var s *node.Salvaged
	if incremental {
		x, err := o.Incremental(b.t.Context(), options, dir)
		check(b.t, err)
		s = x.Salvaged
	} else {
		var err error
		s, err = o.Full(b.t.Context(), options, dir)
		check(b.t, err)
	}
	counts, err := restore.CountSaved(dir, b.t.TempDir(), b.debits, b.credits)
	if check(b.t, err); counts[0] != counts[1] || counts[0] < before || s.PartialTransactions {
		b.t.Fatalf("I20: %s has %v debits and credits, after %d transfers; partial: %t", filepath.Base(dir), counts, before, s.PartialTransactions)
	}
}

func TestBackupsHoldWholeTransactions(t *testing.T) {
	t.Parallel()
	b, dir := newBank(t), t.TempDir()

	// The first transaction comes while nothing is held, between the copies of its two groups.
	var first sync.Once
	b.backUp(node.BackupOptions{Progress: func(p node.BackupProgress) {
		if p.Copied == 1 {
			first.Do(func() { testcluster.Until(t, "a transfer", b.transfer) })
		}
	}}, false, filepath.Join(dir, "first"))

	var stop atomic.Bool
	var callers sync.WaitGroup
	defer func() { stop.Store(true); callers.Wait() }()
	rate := time.Tick(20 * time.Millisecond)
	for range 2 {
		callers.Go(func() {
			for ; !stop.Load(); <-rate {
				b.transfer()
			}
		})
	}
	b.backUp(node.BackupOptions{}, true, filepath.Join(dir, "series"))
	testcluster.Until(t, "a backup of one pass, during whose download a transfer commits", func() bool {
		var copied int
		var during, repeated bool
		b.backUp(node.BackupOptions{Progress: func(p node.BackupProgress) {
			during = during || p.Copied < p.Groups && b.transfer()
			copied, repeated = p.Copied, repeated || p.Copied < copied
		}}, true, filepath.Join(dir, "series"))
		return during && !repeated
	})
	stop.Store(true)
	callers.Wait()

	// A restored cluster ends the locks of a backup that was taken without the hold.
	testcluster.Until(t, "a lock", func() bool { return b.prepare(b.credits) })
	options, partial := b.Options, filepath.Join(dir, "partial")
	options.Key = b.Key("operator")
	_, err := node.BackupOptions{AllowPartialTransactions: true}.Incremental(t.Context(), options, partial)
	check(t, err)
	b.StopAll()
	list, err := node.ListBackupsContext(t.Context(), partial, false)
	check(t, err)
	restored := filepath.Join(dir, "restored")
	s, err := node.Restore(nil, partial, node.NewCluster{Dir: restored, Operator: filepath.Join(b.Dir, "operator")})
	if check(t, err); !s.PartialTransactions || !list[0].PartialTransactions {
		t.Errorf("the backup does not show that it may be partial: %+v", list)
	}
	for id := range 4 {
		b.StartDir(filepath.Join(restored, fmt.Sprint("node-", id)), node.Options{})
	}
	x := testcluster.Connect(t, client.Options{Genesis: s.Created, Key: b.Options.Key})
	_, err = x.Keyspace(b.credits).Execute(t.Context(), kv.Range{Interval: kv.Interval{Key: []byte{0}, End: []byte{0}}, CountOnly: true})
	check(t, err)
	b.StopAll()
}
