package conn

import "time"

// StandIn is Open for the tests of package client. No link is made: answer takes the place of
// the cluster, and gets one call at a time. If it returns the zero Outcome for a call that Watches,
// it must Finish that later.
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
					if k.reach { // so watches poll
						k.done <- Outcome{Err: notDone("", "a stand-in has no members")}
					} else if out := answer(s.Name, k); !k.Watches() || out.Version > 0 || out.Err != nil {
						k.done <- out
					}
				}
				s.queue, s.scheduled = nil, false
			}
			r.ready = nil
			r.mu.Unlock()
		}
	}()
	return r.first, nil
}

// Watches reports whether a call waits until its keyspace is beyond version After.
func (k *Call) Watches() bool { return k.watch != nil && !k.leave }

// After is for a call that Watches.
func (k *Call) After() uint64 { return *k.watch }

// Finish ends a call that the answer of StandIn has left open.
func (k *Call) Finish(out Outcome) { k.done <- out }

// ExpireSessions is for the same tests. It releases all sessions as if they had been idle,
// and returns the number of keyspaces whose freshness is still kept.
func (r *Router) ExpireSessions() (kept int) {
	r.evict(time.Now().Add(sessionIdle + time.Minute))
	r.floors.mu.Lock()
	defer r.floors.mu.Unlock()
	return len(r.floors.byName)
}
