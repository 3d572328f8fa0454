package clients

import (
	"context"
	"fmt"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// TestHeavySustained deletes, watches and compacts for three minutes while two callers list.
// Each compaction is at the current revision, so it overtakes the lists in progress.
func TestHeavySustained(t *testing.T) {
	const size, listers = 5000, 2
	listed, deleted := heavySize(100, 10_000), heavySize(100, 70_000)
	runHeavy(t, heavySetup{}, func(t *testing.T, s *heavyServer) {
		duration := time.Duration(heavySize(0, 180)) * time.Second
		if s.name != "tagma" { // only there are view changes counted
			duration /= 10
		}
		s.fill(t, "list/", listed, size)
		running, stop := context.WithCancel(t.Context())
		defer stop()
		ended := make(chan error, listers)
		for range listers {
			c := s.connect(t)
			go func() {
				var err error
				for pace := time.Tick(time.Second); err == nil && running.Err() == nil; {
					var r *clientv3.GetResponse
					if r, err = c.Get(t.Context(), "list/", clientv3.WithPrefix()); err == nil && len(r.Kvs) != listed {
						err = fmt.Errorf("listed %d keys, want %d", len(r.Kvs), listed)
					}
					select {
					case <-pace:
					case <-running.Done():
					}
				}
				ended <- err
			}()
		}
		events := s.watchPrefix(t, "churn/", clientv3.WithPrevKV(), clientv3.WithFilterPut())
		s.measure(t, "lists, deletes and compactions", func() {
			for began, more := time.Now(), true; more; more = time.Since(began) < duration {
				s.fill(t, "churn/", deleted, 100)
				_, err := s.Delete(t.Context(), "churn/", clientv3.WithPrefix())
				check(t, err)
				wantFilled(t, wantDeleted(t, events, "churn/", deleted), "churn/", deleted, 100)
				_, err = s.Compact(t.Context(), s.fill(t, "now/", 1, 1))
				check(t, err)
			}
		})
		stop()
		for range listers {
			check(t, <-ended)
		}
	})
}
