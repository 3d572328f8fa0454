package wholesystem

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"

	"github.com/tagma-db/tagma/internal/lab/model"
)

// keys writes, deletes and reads through both APIs at once. Half of its writes go to new keys, so that none hides a loss.
type keys struct{ *run }

func (r *run) startKeys(context.Context) (application, error) { return &keys{run: r}, nil }

func (k *keys) step(ctx context.Context) error {
	var calls sync.WaitGroup
	failures := make([]error, 1+rand.IntN(2))
	for i := range failures {
		calls.Go(func() { failures[i] = k.call(ctx) })
	}
	calls.Wait()
	return errors.Join(failures...)
}

func (k *keys) call(ctx context.Context) error {
	key, value := fmt.Sprint(ledgerPrefix, "hot/", rand.IntN(3)), k.unique("v")
	switch rand.IntN(8) {
	case 0, 1:
		return k.verify(ctx)
	case 2:
		value = ""
	case 3, 4, 5:
		key = k.unique(ledgerPrefix)
	}
	end := k.shop.ledger.Write(key, value)
	_, outcome, err := k.shop.write(ctx, k.shop.anyAPI(), value, key)
	end(outcome)
	return err
}

func (k *keys) verify(ctx context.Context) error {
	called := model.Now()
	found, err := k.shop.read(ctx, k.shop.anyAPI(), ledgerPrefix)
	if err != nil {
		return err
	}
	return k.shop.ledger.CheckAll(valuesOf(found), model.Since(called))
}
