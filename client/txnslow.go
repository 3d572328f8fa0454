package client

import "sync"

const maxSlowKeyspaces = 4096

// slowKeyspaces are those whose last part came late or got no answer. A keyspace that is never used
// again would stay for ever, so a full set starts anew. That costs each of the others one more late part.
type slowKeyspaces struct {
	mu    sync.Mutex
	names map[string]bool // at most maxSlowKeyspaces
}

func (s *slowKeyspaces) add(keyspace string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.names == nil || len(s.names) == maxSlowKeyspaces && !s.names[keyspace] {
		s.names = map[string]bool{}
	}
	s.names[keyspace] = true
}

func (s *slowKeyspaces) remove(keyspace string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.names, keyspace)
}

func (s *slowKeyspaces) has(keyspace string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.names[keyspace]
}
