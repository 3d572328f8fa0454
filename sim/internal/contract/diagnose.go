package contract

import (
	"bytes"
	"slices"

	"github.com/tagma-db/tagma/machine"
)

const (
	// repeats is how often a call is tried for a second outcome. A map of two entries has its
	// rarer order once in eight times, so the chance to miss it is below one in 10^11.
	repeats = 200
	leaps   = 16
)

// diagnose returns the reason why a step has had another outcome than the recorded one.
func (s *Subject) diagnose(r record, other outcome) *Fault {
	if f := s.explain(s.Current, r); f != nil {
		return f
	}
	if s.Previous.supports(r.step.call.MachineVersion) {
		if f := s.explain(s.Previous, r); f != nil {
			return f
		}
		previous, current := s.try(s.Previous.New(), r.before, r.step, false), s.try(s.Current.New(), r.before, r.step, false)
		if !r.step.compatible(previous.outcome, current.outcome) {
			k := ungated
			switch r.step.method {
			case grows, isLogin:
				k = reclassified
			case eventLog:
				k = otherLog
			}
			return k.fault("%s differs between the releases under machine version %d, which both of them run.%s", r.step, r.step.call.MachineVersion,
				r.step.difference(side{"previous release", previous.outcome}, side{"new release", current.outcome}))
		}
	}
	return remembers(r.step, r.outcome, other)
}

func remembers(st *step, a, b outcome) *Fault {
	return memory.fault("%s differs between two instances of the machine that have the same rows.%s", st,
		st.difference(side{"one instance", a}, side{"another", b}))
}

// explain looks for a cause that shows in new instances of one release. It returns nil if they all agree.
func (s *Subject) explain(release *Release, r record) (fault *Fault) {
	st := r.step
	try := func(m machine.Machine) outcome { return s.try(m, r.before, st, false).outcome }
	fresh := func() outcome { return try(release.New()) }
	today := fresh()
	s.Freeze(func(leap func()) {
		if first, second, ordering := vary(fresh); second != nil {
			one := release.New()
			text := st.difference(side{"one time", first}, side{"another time", *second})
			if _, again, _ := vary(func() outcome { return try(one) }); again == nil {
				fault = remembers(st, first, *second)
			} else if ordering {
				fault = mapOrder.fault("%s has several outcomes for the same rows and the same call.%s", st, text)
			} else {
				fault = chance.fault("%s has a new outcome each time, for the same rows and the same call.%s", st, text)
			}
			return
		}
		for range leaps {
			if then := fresh(); !then.equal(today) {
				fault = wallClock.fault("%s depends on the computer's clock.%s", st, st.difference(side{"now", today}, side{"in another year", then}))
				return
			}
			leap()
		}
	})
	if fault != nil {
		return fault
	}
	if strict := s.try(release.New(), r.before, st, true).outcome; !strict.equal(today) {
		return staleSlice.fault("%s uses a slice that is no longer valid.%s", st,
			st.difference(side{"if its memory is left alone", today}, side{"if its memory is reused", strict}))
	}
	return nil
}

// vary repeats a call, and returns two different outcomes if there are any. ordering says that the
// order of a map is the likely cause: an outcome comes back after another, or one is a permutation of another.
func vary(try func() outcome) (first outcome, second *outcome, ordering bool) {
	seen := []outcome{try()}
	for range repeats {
		o := try()
		if o.equal(seen[len(seen)-1]) {
			continue
		}
		if slices.ContainsFunc(seen, o.equal) {
			return seen[0], &seen[1], true
		}
		seen = append(seen, o)
	}
	if len(seen) == 1 {
		return seen[0], nil, false
	}
	parts := seen[0].sortedBytes()
	return seen[0], &seen[1], !slices.ContainsFunc(seen[1:], func(o outcome) bool { return !bytes.Equal(o.sortedBytes(), parts) })
}
