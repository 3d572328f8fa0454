package gateway

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/tagma-db/tagma/kv"
)

func TestEqualReadsShareOnlyAReadThatBeganAfterThem(t *testing.T) {
	for _, lasts := range []time.Duration{100 * time.Millisecond, 5 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			var e equalReads[time.Time]
			var reads atomic.Int32
			var calls sync.WaitGroup
			for range 1000 {
				arrived := time.Now()
				calls.Go(func() {
					began, _, err := e.do(t.Context(), question{}, func() (time.Time, error) {
						reads.Add(1)
						began := time.Now()
						<-time.After(lasts)
						return began, nil
					})
					if err != nil || began.Before(arrived) || began.Sub(arrived) > min(lasts, roundPatience) {
						t.Errorf("a call gets a read that began %v after it, %v", began.Sub(arrived), err)
					}
				})
				<-time.After(time.Millisecond)
			}
			if calls.Wait(); reads.Load() > 2+int32(time.Second/lasts) || len(e.newest) != 0 {
				t.Errorf("reads of %v: %d were made, and %d rounds remain", lasts, reads.Load(), len(e.newest))
			}
		})
	}
}

func TestEqualReadsShareNoFailureOfOneCaller(t *testing.T) {
	for name, x := range map[string]struct {
		patience  time.Duration
		err, want error
	}{
		"deadline": {1100 * time.Millisecond, errors.New("no answer in time"), nil},
		"memory":   {time.Hour, errNoMemory, nil},
		"verdict":  {time.Hour, kv.CodeDenied, kv.CodeDenied},
	} {
		synctest.Test(t, func(t *testing.T) {
			var e equalReads[int]
			ctx, cancel := context.WithTimeout(t.Context(), x.patience)
			defer cancel()
			for range 2 { // the second leads the round that the test joins
				go func() {
					_, _, _ = e.do(ctx, question{}, func() (int, error) {
						<-time.After(500 * time.Millisecond)
						return 0, x.err
					})
				}()
				synctest.Wait()
			}
			if _, _, err := e.do(t.Context(), question{}, func() (int, error) { return 0, nil }); !errors.Is(err, x.want) {
				t.Errorf("%s: the other caller gets %v", name, err)
			}
		})
	}
}

func TestEqualListsKeepRightsAndSeeOwnWrites(t *testing.T) {
	w := startWatched(t, Options{})
	for i := range 3 { // more than one page
		w.put(fmt.Sprint("list/large", i), string(make([]byte, 150<<10)))
	}
	reader, root := w.addReader(), w.ctx
	w.as(kv.Root, func(ctx context.Context, _ string) error {
		root = ctx
		return nil
	})
	store, list := pb.NewKVClient(w.conn), &pb.RangeRequest{Key: []byte("list/"), RangeEnd: []byte("list0")}
	var calls sync.WaitGroup
	for i := range 16 {
		calls.Go(func() {
			put, err := store.Put(root, &pb.PutRequest{Key: fmt.Append(nil, "list/own", i)})
			if err != nil {
				t.Error(err)
				return
			}
			r, err := store.Range(root, list)
			if err != nil || r.Header.Revision < put.Header.Revision || len(r.Kvs) < 4 || int(r.Count) != len(r.Kvs) {
				t.Errorf("after a put at revision %d, a list has %d keys at %v, %v", put.Header.Revision, len(r.GetKvs()), r.GetHeader(), err)
			}
		})
		calls.Go(func() {
			for range 4 {
				if _, err := store.Range(reader, list); !errors.Is(err, rpctypes.ErrGRPCPermissionDenied) {
					t.Errorf("a user without the permission gets %v", err)
				}
			}
		})
	}
	calls.Wait()
}
