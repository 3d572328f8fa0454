//go:build scaleout

package restore_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"net/http"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/lab/locals3"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
	_ "github.com/tagma-db/tagma/node/s3"
)

const (
	accounts       = 100
	openingBalance = 1000

	// Four nodes at the lowest copy rate send 1 MiB/s, so that the download of the ballast takes 15 minutes.
	ballastMiB = 900
	// stall is longer than any transfer takes that nothing holds back.
	stall = 3 * time.Second
)

func account(i int) []byte { return fmt.Appendf(nil, "account-%03d", i) }

// newSlowBank has a table with accounts and ballast in more groups than a backup copies at once.
func newSlowBank(t *testing.T) (*testcluster.Cluster, *client.Table) {
	const groups, valueBytes = 5, 256 << 10
	g := testcluster.Genesis(4)
	g.Settings = map[string]string{"rebalance": "off", directory.CopyRateName: "256KiB"}
	for id := range uint64(groups) {
		g.Groups = append(g.Groups, files.GenesisGroup{ID: id, Nodes: []int{0, 1, 2, 3}, Ranges: directory.Ranges{{Lo: directory.Space * id / groups, Hi: directory.Space * (id + 1) / groups}}})
	}
	c := testcluster.Start(t, g, node.Options{})
	table, err := testcluster.Connect(t, c.Options).CreateTable(t.Context(), "bank", client.TableOptions{TableLayout: client.TableLayout{Shards: 16}})
	check(t, err)
	put := func(key, value []byte) {
		testcluster.Await(t, func() error {
			_, _, err := table.Put(t.Context(), kv.Put{Key: key, Value: value})
			return err
		})
	}
	for i := range accounts {
		put(account(i), []byte(strconv.Itoa(openingBalance)))
	}
	for i := range ballastMiB << 20 / valueBytes {
		value := make([]byte, valueBytes)
		_, _ = rand.Read(value) // it cannot fail
		put(fmt.Append(nil, "ballast-", i), value)
	}
	return c, table
}

func transferOne(ctx context.Context, table *client.Table) error {
	from := mathrand.IntN(accounts)
	to := (from + 1 + mathrand.IntN(accounts-1)) % accounts
	return table.Update(ctx, func(tx *client.Tx) error {
		pairs, err := tx.GetAll(account(from), account(to))
		if err != nil {
			return err
		}
		payer, errPayer := strconv.Atoi(string(pairs[0].Value))
		payee, errPayee := strconv.Atoi(string(pairs[1].Value))
		tx.Put(account(from), []byte(strconv.Itoa(payer-1)))
		tx.Put(account(to), []byte(strconv.Itoa(payee+1)))
		return errors.Join(errPayer, errPayee)
	})
}

// keepTransferring makes two transfers a second until stop is called, which returns the latencies of those that stalled.
func keepTransferring(t *testing.T, table *client.Table) (stop func() []time.Duration) {
	var stalls []time.Duration
	var stopped atomic.Bool
	var caller sync.WaitGroup
	caller.Go(func() {
		for rate := time.Tick(time.Second / 2); !stopped.Load(); <-rate {
			began := time.Now()
			if err := transferOne(context.Background(), table); err != nil {
				t.Error(err)
			}
			if took := time.Since(began); took > stall {
				stalls = append(stalls, took)
			}
		}
	})
	return func() []time.Duration {
		stopped.Store(true)
		caller.Wait()
		return stalls
	}
}

// startStoreWithOutage starts an S3 server that refuses everything for a minute, from the first upload of a part on.
func startStoreWithOutage(t *testing.T) (refused *atomic.Int64) {
	server, refused := locals3.Start(locals3.Memory()), new(atomic.Int64)
	t.Cleanup(server.Close)
	for _, variable := range locals3.Environment(server.URL, t.TempDir()) {
		name, value, _ := strings.Cut(variable, "=")
		t.Setenv(name, value)
	}
	var end atomic.Pointer[time.Time]
	server.Intercept(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		if step := locals3.Step(r); step == "PUT part" || step == "PUT chunks" {
			end.CompareAndSwap(nil, new(time.Now().Add(time.Minute)))
		}
		if at := end.Load(); at != nil && time.Now().Before(*at) {
			refused.Add(1)
			locals3.Refuse(w, http.StatusServiceUnavailable, "ServiceUnavailable")
			return
		}
		store.ServeHTTP(w, r)
	})
	return refused
}

func TestLongBackupPausesTransfersOnce(t *testing.T) {
	refused, url := startStoreWithOutage(t), "s3://"+locals3.Bucket+"/series"
	c, table := newSlowBank(t)
	for range 20 { // a backup holds nothing back in a cluster that has never run a transaction
		check(t, transferOne(t.Context(), table))
	}
	stop := keepTransferring(t, table)
	defer stop()

	options, began, passes, copied := c.Options, time.Now(), 1, 0
	options.Key = c.Key("operator")
	x, err := node.BackupOptions{Progress: func(p node.BackupProgress) {
		if p.Copied < copied {
			passes++
		}
		copied = p.Copied
	}}.Incremental(t.Context(), options, url)
	took, stalls := time.Since(began), stop()
	check(t, err)
	t.Logf("the backup took %v and %d passes; the store refused %d requests; transfers stalled for %v", took, passes, refused.Load(), stalls)
	if took < 15*time.Minute || refused.Load() == 0 {
		t.Error("the backup was too short, or has met no outage")
	}
	if passes > 1 || len(stalls) > 1 || x.PartialTransactions {
		t.Error("the backup has not held transactions back exactly once")
	}

	c.StopAll()
	restored := filepath.Join(t.TempDir(), "restored")
	s, err := node.Restore(nil, url, node.NewCluster{Dir: restored, Operator: filepath.Join(c.Dir, "operator")})
	check(t, err)
	for id := range 4 {
		c.StartDir(filepath.Join(restored, fmt.Sprint("node-", id)), node.Options{})
	}
	defer c.StopAll()
	requireTotal(t, testcluster.Connect(t, client.Options{Genesis: s.Created, Key: c.Options.Key}))
}

func requireTotal(t *testing.T, c *client.Client) {
	var all kv.RangeReply
	testcluster.Await(t, func() error {
		table, err := c.Table(t.Context(), "bank")
		if err == nil {
			all, _, err = table.Range(t.Context(), kv.Range{Interval: kv.Prefix([]byte("account-"))})
		}
		return err
	})
	total, changed := 0, false
	for _, pair := range all.KVs {
		balance, err := strconv.Atoi(string(pair.Value))
		check(t, err)
		total, changed = total+balance, changed || balance != openingBalance
	}
	if total != accounts*openingBalance || !changed {
		t.Errorf("I20: the restored accounts have %d in all; they show a transfer: %t", total, changed)
	}
}
