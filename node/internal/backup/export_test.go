package backup

import (
	"context"
	"errors"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/files"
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

// AddInTwoPasses is AddTo for a backup that copies the groups again, as it does when its hold on transactions has lapsed.
func (b Options) AddInTwoPasses(ctx context.Context, o client.Options, w *series.Writer, work string, between func()) (_ *Increment, err error) {
	x := &increment{series: w}
	if x.cluster, err = connect(ctx, o, b); err != nil {
		return nil, err
	}
	defer x.cluster.Conn.Close()
	g := x.cluster.Conn.Genesis()
	if err := errors.Join(w.Admit(files.ReadLineage(g, o.Dir).Clusters(), foundedBy(g)), x.readPrevious()); err != nil {
		return nil, err
	}
	if x.scrub, err = w.Scrub(ctx); err != nil {
		return nil, err
	}
	x.recall(b.CacheDir)
	if err := errors.Join(x.result.Uncached, x.seed(ctx, work)); err != nil {
		return nil, err
	}
	if _, err := x.cluster.copyAll(ctx, work); err != nil {
		return nil, err
	}
	between()
	return &x.result, errors.Join(x.fetchAndCommit(ctx, work), x.cache.Close())
}
