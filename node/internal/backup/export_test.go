package backup

import (
	"context"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/node/internal/series"
)

// AddTo is Incremental for a series that a test has opened, for example to count its reads.
// It also returns the bytes that it has read of group 0's cached trees.
func (b Options) AddTo(ctx context.Context, o client.Options, w *series.Writer) (*Increment, int64, error) {
	c, err := connect(ctx, o, b)
	if err != nil {
		return nil, 0, err
	}
	defer c.Conn.Close()
	x, err := c.extendSeries(ctx, w, o.Dir, b.CacheDir)
	return x, c.selections[0].CacheBytesRead(), err
}
