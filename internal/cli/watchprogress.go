package cli

import (
	"context"
	"iter"
	"time"

	"github.com/tagma-db/tagma/client"
)

// progressInterval is the least time between two notifications of a watch's progress.
const progressInterval = time.Second

type watchItems = iter.Seq2[client.TableRevision, error]

// paceProgress passes on a watch's events and its first position at once. It reports later positions
// once in each interval in which they have changed, so the newest is never withheld for longer.
func paceProgress(ctx context.Context, watch func(context.Context) watchItems) watchItems {
	return func(yield func(client.TableRevision, error) bool) {
		type item struct {
			client.TableRevision
			err error
		}
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		items, ticker := make(chan item), time.NewTicker(progressInterval)
		defer ticker.Stop()
		go func() {
			for r, err := range watch(ctx) {
				select {
				case items <- item{r, err}:
				case <-ctx.Done():
					return
				}
			}
		}()
		var position client.TableRevision
		for first, reported, more := true, true, true; more; {
			select {
			case x := <-items:
				if first || len(x.Events) > 0 || x.err != nil {
					more = yield(x.TableRevision, x.err) && x.err == nil
				}
				position, reported, first = x.TableRevision, first, false
				position.Events = nil
			case <-ticker.C:
				more, reported = reported || yield(position, nil), true
			case <-ctx.Done():
				return
			}
		}
	}
}
