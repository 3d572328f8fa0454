package model

import (
	"maps"
	"slices"
	"sync"
)

// Rights records which keys, users or logins have been revoked. Unlike in a Ledger, no restore undoes
// that by itself. The zero value is ready for concurrent use.
type Rights struct {
	mu      sync.Mutex
	revoked map[string]Moment // by a name that is never used again
	agreed  map[string]bool
}

// Revoke records an acknowledged revocation.
func (r *Rights) Revoke(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.revoked == nil {
		r.revoked = map[string]Moment{}
	}
	r.revoked[name] = Now()
}

// Agree records that the operator was told that these rights may return, and went on.
func (r *Rights) Agree(names ...string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.agreed == nil {
		r.agreed = map[string]bool{}
	}
	for _, name := range names {
		r.agreed[name] = true
	}
}

// Revoked returns the sorted names of the rights that must not return.
func (r *Rights) Revoked() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(r.revoked)), func(name string) bool { return r.agreed[name] })
}

// CheckUse judges a call that has found a right in force. The evidence says how.
func (r *Rights) CheckUse(name string, called Moment, evidence string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if at, revoked := r.revoked[name]; revoked && at < called && !r.agreed[name] {
		return &Violation{Revocation, evidence, evidence + ": " + name}
	}
	return nil
}
