package load

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

// TestBenchTallies: however many callers there are, histograms are few, and
// what callers note at once is counted.
func TestBenchTallies(t *testing.T) {
	tallies := newTallies(100_000)
	if len(tallies) != maxTallies || len(newTallies(3)) != 3 {
		t.Fatalf("%d tallies", len(tallies))
	}
	var group sync.WaitGroup
	for range 100 {
		group.Go(func() {
			tallies[0].note(time.Millisecond, nil)
			tallies[0].note(0, errors.New("failed"))
			tallies[0].note(0, &client.Error{Outcome: client.OutcomeUnknown})
		})
	}
	group.Wait()
	if x := &tallies[0]; x.times.TotalCount() != 100 || x.failed != 100 || x.unknown != 100 || x.last == nil {
		t.Errorf("%d done, %d failed, %d unknown, %v", x.times.TotalCount(), x.failed, x.unknown, x.last)
	}
}

// revokedStore accepts one put.
type revokedStore struct {
	Store
	used bool
}

func (s *revokedStore) Put(context.Context, kv.Put) (_ kv.PutReply, _ int64, err error) {
	if s.used {
		err = client.ErrDenied
	}
	s.used = true
	return kv.PutReply{}, 0, err
}

func TestReportSaysWhyOperationsFailed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := Bench{Workload: "put", Callers: 1, Keys: 1, Seconds: 1, Rate: 4}
		r, err := b.Run(t.Context(), &revokedStore{}, nil, func(int64, int) {})
		if err != nil || r.Ops != 1 || r.Errors != 3 || r.LastError != "permission denied" {
			t.Errorf("got %+v and %v", r, err)
		}
	})
}

func TestValuesDoNotCompress(t *testing.T) {
	const count = 1000
	for _, size := range []int{0, 1, 13, 128} {
		var packed bytes.Buffer
		b, w := Bench{Value: size}, gzip.NewWriter(&packed)
		for range count {
			if n, err := w.Write(b.value()); n != size || err != nil {
				t.Fatalf("a value has %d bytes, want %d (%v)", n, size, err)
			}
		}
		if err := w.Close(); err != nil || packed.Len() < count*size {
			t.Errorf("%d values of %d bytes compress to %d bytes (%v)", count, size, packed.Len(), err)
		}
	}
}

func TestCPUSeconds(t *testing.T) {
	if _, err := os.Stat("/proc/self/stat"); err != nil {
		return // no /proc: bench says null
	}
	if seconds, ok := CPUSeconds([]int{os.Getpid()}); !ok || seconds < 0 || seconds > 1e6 {
		t.Errorf("%v, %v", seconds, ok)
	}
	if _, ok := CPUSeconds(nil); ok {
		t.Error("no process, and yet a figure")
	}
}

func TestShortestBenchReportsARefusal(t *testing.T) {
	b := Bench{Workload: "put", Callers: 1, Keys: 1, Seconds: 1e-12}
	if _, err := b.Run(t.Context(), &revokedStore{used: true}, nil, func(int64, int) {}); !errors.Is(err, client.ErrDenied) {
		t.Errorf("got %v", err)
	}
}
