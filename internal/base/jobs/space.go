package jobs

import "sync"

// Space keeps jobs from filling a disk that would suffice for them one after another. It is safe for concurrent use.
type Space struct {
	free func() int64

	mu       sync.Mutex
	released sync.Cond
	running  int
	reserved int64 // bytes, by the running jobs
}

// NewSpace takes a function that returns the disk's free bytes.
func NewSpace(free func() int64) *Space {
	s := &Space{free: free}
	s.released.L = &s.mu
	return s
}

// Reserve waits until a job's bytes fit beside those of the running jobs, or until none is running. The
// bytes are only an estimate, so a job that is alone always gets its chance. The job calls release when it ends.
func (s *Space) Reserve(bytes int64) (release func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.running > 0 && s.reserved+bytes > s.free() {
		s.released.Wait()
	}
	s.running++
	s.reserved += bytes
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.running--
		s.reserved -= bytes
		s.released.Broadcast()
	}
}
