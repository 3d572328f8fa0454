package transport

import (
	"errors"
	"fmt"
	"slices"
)

// A server reserves file descriptors for so many connections, and borrows those of further ones.
const (
	reservedUnproven = 16
	reservedLinks    = 32
)

// protectedPerKey is how many connections a protected key may have and still come before other keys.
const protectedPerKey = 4

var errAtCapacity = errors.New("the node has no file descriptors left for more connections")

// eviction is a connection that the server no longer counts, and closes once it has released its lock.
type eviction struct {
	conn   *conn
	kind   Kind
	key    Key
	reason string
}

func (s *Server) evict(evictions ...eviction) {
	for _, e := range evictions {
		e.conn.shut()
		s.options.Event(newEvent(e.kind, e.key, e.conn.wire.RemoteAddr().String(), e.reason))
	}
}

// seat counts a connection that has proven its key, and closes others if that makes too many.
// It reports false if the connection itself is the one too many.
func (s *Server) seat(c *conn, key Key) bool {
	s.mu.Lock()
	s.prove(c)
	s.links[key] = append(s.links[key], c)
	s.linked++
	oldest := s.links[key][0]
	c.queue.share(&oldest.queue)
	var out []eviction
	if len(s.links[key]) > maxPerKey {
		s.unlink(oldest, key)
		out = append(out, eviction{oldest, TooManyConnections, key, fmt.Sprintf("more than %d connections with this key; closing the oldest", maxPerKey)})
	}
	// Replacing a connection of an equal would only make that client come back and do the same.
	// But a protected key replaces its own, which a crashed host may have left behind.
	seated := s.linkFiles.Use(s.linked) || s.weight(key) < s.weight(s.heaviest()) ||
		len(s.links[key]) > protectedPerKey && s.protects(key)
	if !seated {
		s.unlink(c, key)
	}
	out = append(out, s.surplusLinks()...)
	s.mu.Unlock()
	s.evict(out...)
	return seated
}

// unlink stops counting a proven connection, if it is counted. The caller holds s.mu.
func (s *Server) unlink(c *conn, key Key) {
	i := slices.Index(s.links[key], c)
	if i < 0 {
		return
	}
	s.links[key] = slices.Delete(s.links[key], i, i+1)
	if len(s.links[key]) == 0 {
		delete(s.links, key)
	}
	s.linked--
	s.linkFiles.Use(s.linked)
}

func (s *Server) protects(key Key) bool {
	return s.options.Protected != nil && s.options.Protected(key)
}

// weight orders the keys by who loses a connection first. The caller holds s.mu.
func (s *Server) weight(key Key) int {
	count := len(s.links[key])
	if count <= protectedPerKey && s.protects(key) {
		return count
	}
	return protectedPerKey + count
}

// heaviest returns a key of the greatest weight. The caller holds s.mu.
func (s *Server) heaviest() (heaviest Key) {
	most := 0
	for key := range s.links {
		if weight := s.weight(key); weight > most {
			heaviest, most = key, weight
		}
	}
	return heaviest
}

// surplusLinks removes the proven connections that have no descriptor. The caller holds s.mu.
func (s *Server) surplusLinks() (out []eviction) {
	for !s.linkFiles.Use(s.linked) {
		key := s.heaviest()
		oldest := s.links[key][0]
		s.unlink(oldest, key)
		out = append(out, eviction{oldest, AtCapacity, key, "short of file descriptors; closing a connection of the key that has the most"})
	}
	return out
}

// shed gives back the descriptors that the process needs for something else.
func (s *Server) shed() {
	s.mu.Lock()
	if s.closing.Err() != nil {
		s.mu.Unlock()
		return
	}
	s.running.Add(1) // Close waits for the events (T6)
	defer s.running.Done()
	out := append(s.surplusUnproven(), s.surplusLinks()...)
	s.mu.Unlock()
	s.evict(out...)
}
