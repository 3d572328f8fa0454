package wholesystem

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/kv"
)

// receipts reads its own writes from one replica, with a proof, in the shop and in a table.
type receipts struct {
	*run
	places []*client.Client
}

var receiptKey = []byte("receipt")

func (r *run) startReceipts(ctx context.Context) (application, error) {
	table, err := r.createTable(ctx, "receipts")
	if err != nil {
		return nil, err
	}
	route, err := table.Route(kv.Key(receiptKey))
	return &receipts{r, []*client.Client{r.shop.client, route}}, err
}

func (r *receipts) step(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	c, value := r.places[rand.IntN(len(r.places))], r.unique("v")
	_, revision, err := c.Put(ctx, kv.Put{Key: receiptKey, Value: []byte(value)})
	if err != nil {
		return err
	}
	options := []client.VerifyOptions{{Receipt: true}, {MaxAge: 5 * time.Second}}[rand.IntN(2)]
	found, _, how, err := c.GetVerified(ctx, receiptKey, options)
	r.history.Info("verified read", "after", revision, "found", found.Mod, "proven", how.Proven, "node", how.Node, "error", err)
	if err != nil {
		return err
	}
	if found.Mod < revision || found.Mod == revision && string(found.Value) != value {
		return model.Durability.Violated("a verified read has found %q of revision %d, after its client has put %q in revision %d", found.Value, found.Mod, value, revision)
	}
	if !options.Receipt {
		return nil
	}
	receipt, err := client.VerifyReceipt(r.cluster.Genesis, how.Receipt, nil)
	if err != nil || len(receipt.Reply.KVs) != 1 || !equal(receipt.Reply.KVs[0], found) {
		return model.Outcomes.Violated("the receipt of a verified read says %+v (%v)", receipt, err)
	}
	return nil
}

func (r *receipts) verify(context.Context) error { return nil } // each step has judged its own write
