package backup

import (
	"context"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/node/internal/series"
)

// AddTo is Incremental for a series that a test has opened, for example to count its reads.
func (b Options) AddTo(ctx context.Context, o client.Options, w *series.Writer) (*Increment, error) {
	c, err := connect(ctx, o, b)
	if err != nil {
		return nil, err
	}
	defer c.Conn.Close()
	return c.extendSeries(ctx, w, o.Dir, b.CacheDir)
}
