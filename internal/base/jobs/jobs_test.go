package jobs

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/fstest"
	"testing/synctest"
)

func TestJobsFollowTheCoresWithinTheMemory(t *testing.T) {
	for _, c := range []struct {
		cores int
		free  int64
		want  int
	}{
		{32, 64 << 30, 32},
		{1, 64 << 30, Few},
		{32, HostBytes(7), 7},
		{32, HostBytes(7) - 4, 6},
		{32, 0, 1},
		{1 << 20, 1 << 62, Max},
	} {
		if got := ForHost(c.cores, c.free); got != c.want {
			t.Errorf("%d cores and %d bytes give %d jobs, want %d", c.cores, c.free, got, c.want)
		}
	}
	if got := Count(With(t.Context(), 100)); got != 100 {
		t.Errorf("a choice of 100 gives %d jobs", got)
	}
}

func TestAvailableMemory(t *testing.T) {
	linux := fstest.MapFS{"proc/meminfo": {Data: []byte("MemTotal:  8000 kB\nMemFree:  100 kB\nMemAvailable:    3000 kB\n")}}
	if got := available(linux); got != 3000<<10 {
		t.Errorf("got %d bytes", got)
	}
	if got := ForHost(64, available(fstest.MapFS{})); got != Few {
		t.Errorf("a host whose memory is unknown runs %d jobs", got)
	}
}

func TestFirstErrorEndsTheOtherJobs(t *testing.T) {
	failure := errors.New("failed")
	var started, ended atomic.Int32
	running := make(chan struct{})
	err := Each(With(t.Context(), 3), Verify, 8, func(ctx context.Context, i int) error {
		if started.Add(1) == 3 {
			close(running)
		}
		defer ended.Add(1)
		if i == 2 {
			<-running // an earlier job that has not begun yet would be skipped
			return failure
		}
		<-ctx.Done()
		return ctx.Err()
	})
	if !errors.Is(err, failure) || started.Load() != 3 || ended.Load() != 3 {
		t.Errorf("%d jobs have started, and %d have ended: %v", started.Load(), ended.Load(), err)
	}
}

func TestSpaceAdmitsWhatFits(t *testing.T) {
	for free, want := range map[int64]int32{0: 1, 29: 2, 30: 3, 1000: 8} {
		synctest.Test(t, func(t *testing.T) {
			space, end := NewSpace(func() int64 { return free }), make(chan struct{})
			var admitted atomic.Int32
			for range 8 {
				go func() {
					defer space.Reserve(10)()
					admitted.Add(1)
					<-end
				}()
			}
			synctest.Wait()
			if got := admitted.Load(); got != want {
				t.Errorf("%d jobs of 10 bytes run in %d, want %d", got, free, want)
			}
			close(end)
			synctest.Wait()
			if got := admitted.Load(); got != 8 {
				t.Errorf("only %d jobs have ever run in %d bytes", got, free)
			}
		})
	}
}
