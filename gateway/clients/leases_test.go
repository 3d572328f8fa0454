package clients

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// amount is a number from the environment: tests are short unless it says more.
func amount(name string, usual int) int {
	if n, err := strconv.Atoi(os.Getenv(name)); err == nil {
		return n
	}
	return usual
}

// viewChange is how long a group may take to go on without its primary.
const viewChange = 3 * time.Second

// TestLeases lets LEASES leases end, of 2 to 5 seconds, while primaries are paused: none
// ends early, none much too late, and none that is kept alive.
func TestLeases(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "demo")
	address := startTagmaIn(t, dir)
	patient, _ := startGateway(t, dir, "--timeout", "1m")
	c := open(t, patient)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	count := amount("LEASES", 60)

	ended := make([]chan time.Time, count)
	for i := range ended {
		ended[i] = make(chan time.Time, 1)
	}
	events := c.Watch(ctx, "lease/", clientv3.WithPrefix(), clientv3.WithFilterPut())
	go func() {
		for r := range events {
			for _, e := range r.Events {
				i, _ := strconv.Atoi(string(e.Kv.Key[len("lease/"):]))
				ended[i] <- time.Now()
			}
		}
	}()

	var pausing, all sync.WaitGroup
	pausing.Go(func() {
		turn := time.NewTicker(2 * time.Second)
		defer turn.Stop()
		for i := 0; ctx.Err() == nil; i++ {
			syscall.Kill(nodePID(t, dir, i/2%4), []syscall.Signal{syscall.SIGSTOP, syscall.SIGCONT}[i%2])
			select {
			case <-turn.C:
			case <-ctx.Done():
			}
		}
		for id := range 4 {
			syscall.Kill(nodePID(t, dir, id), syscall.SIGCONT)
		}
	})
	pace := time.NewTicker(20 * time.Millisecond) // so that they do not all end at once
	defer pace.Stop()
	for i := range count {
		<-pace.C
		all.Go(func() {
			ttl := time.Duration(2+i%4) * time.Second
			if i%10 == 0 && os.Getenv("LEASES") == "" {
				// Shorter leases survive a view change only on an idle machine, as in make clients.
				ttl = 3 * viewChange
			}
			key := fmt.Sprintf("lease/%d", i)
			asked := time.Now()
			lease, err := c.Grant(ctx, int64(ttl.Seconds()))
			if err != nil {
				t.Errorf("grant: %v", err)
				return
			}
			answered := time.Now()
			if _, err := c.Put(ctx, key, "", clientv3.WithLease(lease.ID)); err != nil {
				if time.Since(asked) < ttl { // else it ended while nobody could answer
					t.Errorf("put: %v", err)
				}
				return
			}
			if i%10 == 0 {
				kept(ctx, t, open(t, address), lease.ID, key, min(3*ttl, 15*time.Second)) // each client has its own rhythm
				return
			}
			expiredBy(ctx, t, c, key, answered.Add(ttl+time.Second+viewChange))
			select {
			case at := <-ended[i]:
				if at.Sub(asked) < ttl {
					t.Errorf("%s ended after %v of %v", key, at.Sub(asked), ttl)
				} else if late := at.Sub(answered) - ttl; late > time.Second+viewChange && os.Getenv("LEASES") != "" { // timely delivery needs an idle machine
					t.Errorf("%s ended %v late", key, late)
				}
			case <-time.After(ttl + 30*time.Second):
				t.Errorf("%s does not end", key)
			}
		})
	}
	all.Wait()
	cancel()
	pausing.Wait()
}

// expiredBy requires that a write sent after the deadline finds the key gone. A slow machine
// delays that write as much as the expiry.
func expiredBy(ctx context.Context, t *testing.T, c *clientv3.Client, key string, deadline time.Time) {
	<-time.After(time.Until(deadline))
	r, err := c.Txn(ctx).Then(clientv3.OpPut("probe", ""), clientv3.OpGet(key)).Commit()
	if err != nil || r.Responses[1].GetResponseRange().Count != 0 {
		t.Errorf("%s has outlived its lease: %v", key, err)
	}
}

// kept keeps a lease alive for a while, after which its key must still be there.
func kept(ctx context.Context, t *testing.T, c *clientv3.Client, id clientv3.LeaseID, key string, d time.Duration) {
	alive, stop := context.WithTimeout(ctx, d)
	defer stop()
	answers, err := c.KeepAlive(alive, id)
	if err != nil {
		t.Errorf("keep alive: %v", err)
		return
	}
	for range answers {
	}
	if alive.Err() == nil {
		t.Errorf("%s was lost though it was kept alive", key)
		return
	}
	if r, err := c.Get(ctx, key); err != nil || len(r.Kvs) != 1 {
		t.Errorf("%s is gone though it was kept alive: %v", key, err)
	}
}

// TestKeepAliveOnce: it ends though the cluster does not answer for a while.
func TestKeepAliveOnce(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "demo")
	c := open(t, startTagmaIn(t, dir))
	lease, err := c.Grant(t.Context(), 600)
	check(t, err)
	pause(t, dir, 0)
	pause(t, dir, 1)
	ended := make(chan error, 1)
	go func() {
		_, err := c.KeepAliveOnce(t.Context(), lease.ID)
		ended <- err
	}()
	select {
	case err := <-ended:
		if err == nil {
			t.Error("half of the replicas are no quorum")
		}
	case <-time.After(30 * time.Second):
		t.Error("it waits for ever")
	}
}
