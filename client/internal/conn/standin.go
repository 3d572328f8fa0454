package conn

import "time"

// StandIn is Open for the tests of package client. No link is made: answer takes the place of
// the cluster, and gets one call at a time.
func StandIn(o Options, answer func(keyspace []byte, k *Call) Outcome) (*Keyspace, error) {
	r, err := newRouter(o)
	if err != nil {
		return nil, err
	}
	r.pool.closed = true
	go func() {
		defer close(r.done)
		for {
			select {
			case <-r.wake:
			case <-r.stop:
				return
			}
			r.mu.Lock()
			for _, s := range r.ready {
				for _, k := range s.queue {
					k.done <- answer(s.Name, k)
				}
				s.queue, s.scheduled = nil, false
			}
			r.ready = nil
			r.mu.Unlock()
		}
	}()
	return r.first, nil
}

// ExpireSessions is for the same tests. It releases all sessions as if they had been idle,
// and returns the number of keyspaces whose freshness is still kept.
func (r *Router) ExpireSessions() (kept int) {
	r.evict(time.Now().Add(sessionIdle + time.Minute))
	r.floors.mu.Lock()
	defer r.floors.mu.Unlock()
	return len(r.floors.byName)
}
