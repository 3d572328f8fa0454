package conn

import (
	"runtime"
	"sync"
	"time"
)

// A process that lacks CPU time runs its timers long before it reads its connections, because Go's scheduler puts
// their readers at the end of its queue. A client would then repeat requests whose answers have arrived, doubt its route,
// and poll beside its subscriptions. That multiplies the work of a process that cannot keep up, and that of the nodes.
//
// So the client's clock leaves such time out:
//
//  1. When a timer fires, a goroutine goes to the end of the scheduler's queue, as a reader would.
//  2. Once it has waited there for toleratedStall, the clock stands still until it runs.
//  3. The client's timers wait for that goroutine too. Go runs timers ahead of its queue, so those of a thousand
//     clients would otherwise take the CPU time that their readers are waiting for.
//
// For example, a request is answered after 10 ms, and the answer is read 3 s later. The client's clock has then
// advanced by 70 ms, so it has sent no copy. A call still ends at the deadline of its context; see Keyspace.giveUp.
const toleratedStall = 50 * time.Millisecond

// stalls adds up the time that the client's clock leaves out. The zero value is ready for concurrent use.
type stalls struct {
	mu       sync.Mutex
	probedAt time.Time     // when the probe that waits began; zero if there is none
	probed   chan struct{} // closed when that probe has run
	past     time.Duration
	latest   time.Duration // result of subtractFrom
}

// probe applies rule 1, unless a probe is waiting already. It returns a channel that is closed when the probe has run.
func (s *stalls) probe() <-chan struct{} {
	probed, began := s.begin()
	if began {
		go func() {
			runtime.Gosched()
			s.end()
		}()
	}
	return probed
}

func (s *stalls) begin() (probed <-chan struct{}, began bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if began = s.probedAt.IsZero(); began {
		s.probedAt, s.probed = time.Now(), make(chan struct{})
	}
	return s.probed, began
}

func (s *stalls) end() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.past, s.probedAt = s.past+s.present(0), time.Time{}
	close(s.probed)
}

// standing reports whether the clock stands still now.
func (s *stalls) standing() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.present(0) > 0
}

// present applies rule 2 to the probe that waits, as if it had waited for ahead longer. The caller holds mu.
func (s *stalls) present(ahead time.Duration) time.Duration {
	if s.probedAt.IsZero() {
		return 0
	}
	return max(time.Since(s.probedAt)+ahead-toleratedStall, 0)
}

// subtractFrom turns a reading of a real clock into one of the client's. That never goes back, although
// the caller may have been stalled since its reading.
func (s *stalls) subtractFrom(reading time.Duration) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.latest = max(s.latest, reading-s.past-s.present(0))
	return s.latest
}

// total returns all the time that is left out so far. s may be nil.
func (s *stalls) total() time.Duration { return s.totalAfter(0) }

// totalAfter returns the most that total can be after d, which is at most toleratedStall.
func (s *stalls) totalAfter(d time.Duration) time.Duration {
	if s == nil {
		return 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.past + s.present(d)
}
