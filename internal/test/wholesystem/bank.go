package wholesystem

import (
	"context"
	"math/rand/v2"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/lab/model"
)

const accounts = 40

// bank moves money between the shards of a table, and reads its total.
type bank struct {
	*run
	table     *client.Table
	transfers int // that were acknowledged
}

func (r *run) startBank(ctx context.Context) (application, error) {
	table, err := r.createTable(ctx, "bank")
	if err != nil {
		return nil, err
	}
	return &bank{run: r, table: table}, model.OpenAccounts(ctx, table, accounts)
}

func (b *bank) step(ctx context.Context) error {
	ctx, cancel := impatient(ctx)
	defer cancel()
	switch rand.IntN(6) {
	case 0:
		return b.verify(ctx)
	case 1:
		return model.PayTill(ctx, b.table)
	case 2:
		total, err := model.ReadTills(ctx, b.table, accounts)
		if err == nil && total != 0 {
			return model.Atomicity.Violated("the tills add up to %d", total)
		}
		return err
	}
	keys, err := model.Transfer(ctx, b.table, accounts)
	if b.history.Info("transfer", "from", keys[0], "to", keys[1], "error", err); err == nil {
		b.transfers++
	}
	return err
}

func (b *bank) verify(ctx context.Context) error {
	books, err := model.ReadBooks(ctx, b.table)
	if err != nil {
		return err
	}
	if err := books.Check(accounts, b.transfers); err != nil {
		return model.Atomicity.Violated("in a snapshot, %v", err)
	}
	return nil
}
