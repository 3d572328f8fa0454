package wholesystem

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/kv"
)

// pairs puts each key once, into keyspaces of two groups at once.
type pairs struct {
	*run
	halves [2]*client.Client
	told   map[string]model.Outcome // by key
}

func (r *run) startPairs(context.Context) (application, error) {
	halves := [2]*client.Client{r.client.Keyspace(r.keyspaceIn(0, "left")), r.client.Keyspace(r.keyspaceIn(1, "right"))}
	return &pairs{r, halves, map[string]model.Outcome{}}, nil
}

func (p *pairs) step(ctx context.Context) error {
	ctx, cancel := impatient(ctx)
	defer cancel()
	key, called := p.unique("pair/"), time.Now()
	put := kv.Txn{Then: []kv.Op{kv.Put{Key: []byte(key)}}}
	_, err := p.client.Transact(ctx, p.halves[0].Part(put), p.halves[1].Part(put))
	p.told[key] = model.OutcomeOf(err)
	p.history.Info("transaction", "key", key, "took", time.Since(called), "outcome", p.told[key], "error", err)
	return err
}

func (p *pairs) verify(ctx context.Context) error {
	var found [2]map[string]string
	all := kv.Txn{Then: []kv.Op{kv.Range{Interval: kv.Prefix([]byte("pair/"))}}}
	for i, c := range p.halves {
		reply, _, err := c.Txn(ctx, all)
		if err != nil {
			return err
		}
		found[i] = valuesOf(reply.Replies[0].(kv.RangeReply).KVs)
	}
	for key, told := range p.told {
		_, left := found[0][key]
		_, right := found[1][key]
		if left != right {
			return model.Atomicity.Violated("the transaction of %s has committed in only one keyspace", key)
		}
		if err := model.CheckInsert(told, left); err != nil {
			return model.Atomicity.Violated("the transaction of %s breaks %v", key, err)
		}
	}
	return nil
}

// histories checks that reads, writes and transactions on a table are strictly serializable [I21].
type histories struct {
	*run
	table *client.Table
}

// createTable makes a table that has shards in every group.
func (r *run) createTable(ctx context.Context, name string) (*client.Table, error) {
	return r.client.CreateTable(ctx, name, client.TableOptions{TableLayout: client.TableLayout{Shards: max(2, r.groups)}})
}

func (r *run) startHistories(ctx context.Context) (application, error) {
	table, err := r.createTable(ctx, "histories")
	return &histories{r, table}, err
}

func (h *histories) step(ctx context.Context) error {
	var keys [model.TxnKeys][]byte
	for k := range keys {
		keys[k] = []byte(h.unique("history/"))
	}
	calling, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	answering, cancel := context.WithTimeout(ctx, 6*time.Second)
	defer cancel()
	history := model.RecordTxns(answering, calling, h.table, keys, 2*time.Second, func(s model.TxnStep) {
		h.history.Info("history", "keys", keys[0], "step", fmt.Sprintf("%+v", s))
	})
	if len(history) == 0 {
		return errors.New("no call of the history has succeeded")
	}
	if !porcupine.CheckOperations(model.Serial, history) {
		return model.Atomicity.Violated("a history is not strictly serializable: %+v", history)
	}
	return nil
}

func (h *histories) verify(context.Context) error { return nil } // each step has judged its own keys
