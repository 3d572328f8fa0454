package service

import (
	"fmt"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/state/readindex"
	"github.com/tagma-db/tagma/machine"
)

// defaultRetention is replicated state for every service that does not call KeepEvents.
const defaultRetention = 24 * time.Hour

// Service is one release of a replicated service: its handlers and access rules, for each version of
// its logic. Register them all before you run it. After that it is safe for concurrent use.
//
// A *Service is a [machine.Machine] with the optional interfaces for reads, timers, events, versions,
// proofs, restores and full disks. Tagma calls the methods of those interfaces; a program needs them only in tests.
type Service struct {
	*release
	since int // the version from which new registrations apply
}

// concurrent is an alias, so that the field which embeds it is not exported.
type concurrent = readindex.Concurrent[*Service] //nolint:unused // release embeds it.

// release is what all results of Since share.
type release struct {
	concurrent //nolint:unused // readindex.IsConcurrent finds its method by a type assertion.

	name           string
	oldest, newest int // oldest is 0 until something is registered
	endpoints      table[*endpoint]
	timers         table[*timerHandler]
	proofRules     table[*accessRule]
	topics         table[*topicRule]
	retention      table[time.Duration] // under the empty name
}

// New returns a service at version 1. Its name, of 1 to 64 printable ASCII characters without spaces,
// keeps other programs from starting on its data. The name must never change.
func New(name string) *Service {
	return &Service{&release{name: checkName(name), newest: 1}, 1}
}

// Since declares that this release supports a version of the service's logic, and returns the service
// on which to register what that version changes:
//
//	v2 := s.Since(2)
//	Release.Handle(v2, release) // a new method
//	Claim.Handle(v2, claimV2)   // replaces the handler of version 1
//	Peek.Handle(v2, nil)        // retires a method, so that a release without version 1 can omit it
//
// Those registrations apply once the operators have enabled the version. Call Since even if a version only
// adds fields, or if its handlers tell it by [View.Version]. The release supports every version from the
// lowest that has a registration to the highest that was declared. Both results run the same release.
func (s *Service) Since(version int) *Service {
	if version < 1 || version > machine.MaxVersion {
		panic(fmt.Sprintf("service: version %d is not between 1 and %d", version, machine.MaxVersion))
	}
	s.newest = max(s.newest, version)
	return &Service{s.release, version}
}

// KeepEvents sets for how long events are kept at least, and so how far a follower may fall behind. The
// default is 24 hours. Events count towards a quota, at which calls are refused until some expire.
// Like a handler, the time may change only with a new version.
func (s *Service) KeepEvents(d time.Duration) {
	if d < time.Millisecond {
		panic(fmt.Sprintf("service: events cannot be kept for only %v", d))
	}
	s.retention.register(s, "", d)
}

// table holds the registrations of each name, in ascending order of versions.
type table[T any] map[string][]registration[T]

type registration[T any] struct {
	since int
	value T
}

func (t *table[T]) register(s *Service, name string, value T) {
	if *t == nil {
		*t = table[T]{}
	}
	list := (*t)[name]
	i, twice := slices.BinarySearchFunc(list, s.since, func(r registration[T], since int) int { return r.since - since })
	if twice {
		panic(fmt.Sprintf("service: %q is registered twice for version %d of %s", name, s.since, s.name))
	}
	(*t)[name] = slices.Insert(list, i, registration[T]{s.since, value})
	if s.oldest == 0 || s.since < s.oldest {
		s.oldest = s.since
	}
}

// at returns the registration that applies at a version, or the zero value.
func (t table[T]) at(name string, version int) (value T) {
	for _, r := range t[name] {
		if r.since <= version {
			value = r.value
		}
	}
	return value
}

// accessRule decides who may follow a topic or have a query proven.
type accessRule struct {
	handler
	allow func(View) bool
}

// allows refuses if there is no rule, or if it panics.
func (r *accessRule) allows(rows machine.Rows, call machine.Call) (allowed bool) {
	if r == nil {
		return false
	}
	v := newView(rows, call)
	return r.run(&v, func() error { allowed = r.allow(&v); return nil }) == "" && allowed
}

// Anyone is a rule for [Topic.Allow] and [Query.AllowProofs] that admits every client of the keyspace.
func Anyone(View) bool { return true }
