package live

import (
	"context"
	"fmt"
	"time"

	"github.com/tagma-db/tagma/internal/lab/model"
)

// keysApart returns new keys with a prefix. If it can, it takes each from another group than the one before.
func (c bankClient) keysApart(prefix string, keys [][]byte) {
	for k := range keys {
		for try := range 64 {
			if keys[k] = fmt.Appendf(nil, "%s/%d.%d", prefix, k, try); k == 0 || c.groupOf(keys[k]) != c.groupOf(keys[k-1]) {
				break
			}
		}
	}
}

// recordTxns runs one history until it is full or calling ends. It counts the commits across groups.
func recordTxns(ctx, calling context.Context, c bankClient, number int) (h *history, across int) {
	h = &history{number: number, began: time.Now()}
	var keys [model.TxnKeys][]byte
	c.keysApart(fmt.Sprint("history/", number), keys[:])
	h.ops = model.RecordTxns(ctx, calling, c.table, keys, 50*time.Millisecond, func(s model.TxnStep) {
		var groups [model.TxnKeys]uint64
		for k, key := range keys {
			groups[k] = c.groupOf(key)
		}
		if s.WritesAcross(groups) {
			across++
		}
	})
	return h, across
}
