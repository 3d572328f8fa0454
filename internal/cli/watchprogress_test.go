package cli

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

func TestProgressIsPacedAndEndsWithTheNewest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		burst := func(yield func(client.TableRevision, error) bool) {
			for n := range int64(100) {
				r := client.Revision{Number: n}
				if n == 50 {
					r.Events = make([]kv.Event, 1)
				}
				yield(client.TableRevision{Revision: r}, nil)
			}
		}
		got, began := "", time.Now()
		for r, err := range paceProgress(ctx, func(context.Context) watchItems { return burst }) {
			if err != nil {
				t.Fatal(err)
			}
			got += fmt.Sprintf("%d at %v; ", r.Number, time.Since(began))
		}
		if got != "0 at 0s; 50 at 0s; 99 at 1s; " {
			t.Errorf("the watch reports %s", got)
		}
	})
}
