package node

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/admission"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/transport"
	"github.com/tagma-db/tagma/kv"
)

const listedKeys = 100

// rewriteList gives every listed key a new value in one revision.
func rewriteList(ctx context.Context, c *client.Client, generation byte) (int64, error) {
	var txn kv.Txn
	for i := range listedKeys {
		txn.Then = append(txn.Then, kv.Put{Key: fmt.Append(nil, "list/", i), Value: bytes.Repeat([]byte{generation}, 2000)})
	}
	_, revision, err := c.Txn(ctx, txn)
	return revision, err
}

// checkList requires all keys of one generation. They are too many for the loop.
func checkList(ctx context.Context, c *client.Client) error {
	list, _, err := c.Range(ctx, kv.Range{Interval: kv.Prefix([]byte("list/"))})
	if err != nil || len(list.KVs) != listedKeys {
		return fmt.Errorf("%d keys: %w", len(list.KVs), err)
	}
	for _, pair := range list.KVs {
		if first := list.KVs[0]; pair.Mod != first.Mod || !bytes.Equal(pair.Value, first.Value) {
			return fmt.Errorf("a list mixes the revisions %d and %d", first.Mod, pair.Mod)
		}
	}
	return nil
}

// This is mainly for the race detector.
func TestWorkersReadBesideCheckpointsDefragmentationAndTransfer(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 4)
	c.start(0, 1, 2, 3)
	user, err := client.Open(client.Options{Genesis: c.genesis, Key: c.key, Timeout: testenv.Patience()})
	require := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	require(err)
	defer user.Close()
	revision, err := rewriteList(t.Context(), user, 0)
	require(err)
	c.stop(3)
	s := c.open()
	for i := range 140 { // more than the others keep of the order
		s.put(fmt.Sprint("k", i%2), strings.Repeat("x", 200<<10))
	}
	for id := range 3 {
		c.until(id, "quiet", func(r message.Report, _ host.TransferStats) bool { return r.Stable == r.Executed })
	}

	var readers sync.WaitGroup
	defer readers.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	for range 2 {
		readers.Go(func() {
			for ctx.Err() == nil && !t.Failed() {
				if err := checkList(ctx, user); err != nil && ctx.Err() == nil {
					t.Error(err)
				}
			}
		})
	}
	c.start(3)
	for generation := range byte(10) {
		revision, err = rewriteList(ctx, user, 1+generation)
		require(err)
	}
	c.settled(3, 0)
	if report, transfers := c.standing(3); transfers.Installed == 0 {
		t.Errorf("the node has reached slot %d without a state transfer", report.Executed)
	}
	require(user.Compact(ctx, revision))
	require(user.Defragment(ctx))
	c.stop(1) // with reads under way
	require(checkList(ctx, user))
	if agreed, _ := user.Reads(); agreed == 0 {
		t.Error("every list was ordered")
	}
}

func TestAClientPaysForItsWorkersTime(t *testing.T) {
	const took = 500 * time.Millisecond
	reader := admission.Call{Client: transport.Key{1}, Kind: admission.Read}
	s, w := admission.NewScheduler(transport.NewInbox(0), scheduled{}), &readWorkers{finished: make(chan finishedRead, 1)}
	s.FromClient(reader, func() bool { return true })
	before := s.BeginRound()
	w.finished <- finishedRead{func() { s.Charge(reader.Client, 100_000) }, took} // so many units can take that long
	w.finish(s)
	if debt := s.PaidAt(reader.Client).Sub(before); debt < took {
		t.Errorf("a read of %v leaves a debt of %v", took, debt)
	}
}
