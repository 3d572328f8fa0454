package model

import "sync"

// Revisions checks that the answers of a keyspace follow real time. The zero value is ready for concurrent use.
type Revisions struct {
	mu      sync.Mutex
	newest  int64
	written map[int64]bool // by the acknowledged writes of the run
}

// Newest returns the highest revision of any answer so far. Take it before a call, for the check of its answer.
func (r *Revisions) Newest() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.newest
}

// CheckRead requires that a read has seen all that was known before its call.
func (r *Revisions) CheckRead(known, revision int64) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if revision < known {
		return Durability.Violated("a read has revision %d, after an answer with revision %d", revision, known)
	}
	r.newest = max(r.newest, revision)
	return nil
}

// CheckWrite requires that a write has a revision of its own, above all that were known before its call.
func (r *Revisions) CheckWrite(known, revision int64) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if revision <= known || r.written[revision] {
		return Durability.Violated("a write has revision %d, which was in use; revision %d was known before its call", revision, known)
	}
	if r.written == nil {
		r.written = map[int64]bool{}
	}
	r.newest, r.written[revision] = max(r.newest, revision), true
	return nil
}
