package contract

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/machine"
)

// step is one call of a method.
type step struct {
	*method
	call machine.Call
}

// String returns a text such as Execute("add 5").
func (s *step) String() string {
	switch {
	case s.argument != nil:
		return s.name + "(" + s.argument(s.call) + ")"
	case s.call.Op != nil:
		return s.name + "(" + quote(s.call.Op) + ")"
	}
	return s.name
}

// charged reports whether the call can run in a batch. The reads of a Publisher's followers can.
func (s *step) charged(m machine.Machine) bool {
	_, publishes := publisherAt(m, s.call)
	return s.writes || publishes && (s.method == read || s.method == mayFollow)
}

// outcome is all that a step has done.
type outcome struct {
	answer
	present   bool    // the machine has the method
	writes    []write // in order
	fault     *Fault  // nil unless it has broken a rule
	readBytes int
	work      *work // nil in a lenient check, and for a method that never runs in a batch
}

// run makes the call through a guard.
func (g *guard) run(m machine.Machine) (o outcome) {
	defer func() {
		if v := recover(); v != nil {
			g.Recovered(v)
		}
		o.writes, o.fault, o.readBytes = g.writes, g.fault, g.readBytes
		if g.step.charged(m) && !g.lenient {
			o.work = &g.work
		}
	}()
	call := g.step.call
	op := loan{given: bytes.Clone(call.Op), original: call.Op}
	call.Op = op.given
	o.answer, o.present = g.step.invoke(m, g, call)
	returned := o.result
	o.result = bytes.Clone(returned)
	copies := g.step.copies && !g.lenient
	if g.revoke(copies, op); !bytes.Equal(returned, o.result) {
		g.fail(aliasing, "returns a part of Call.Op.")
	}
	if g.revoke(copies, g.loans...); !bytes.Equal(returned, o.result) {
		g.fail(aliasing, "returns a slice that it got from the rows.")
	}
	return o
}

func (a answer) equal(b answer) bool {
	return bytes.Equal(a.result, b.result) && bytes.Equal(a.key, b.key) && a.number == b.number && a.ok == b.ok
}

func (w write) equal(other write) bool {
	return w.deleted == other.deleted && bytes.Equal(w.key, other.key) && bytes.Equal(w.value, other.value)
}

func (o outcome) sameWork(other outcome) bool {
	return o.work == nil || other.work == nil || *o.work == *other.work
}

// equal is the comparison within one release, where even the order of writes must not vary.
func (o outcome) equal(other outcome) bool {
	return (o.fault == nil) == (other.fault == nil) && o.answer.equal(other.answer) && slices.EqualFunc(o.writes, other.writes, write.equal) && o.sameWork(other)
}

// compatible is the comparison between two releases, which may write the same rows in any order.
// The newer may add methods, and may change those that decide no replicated result.
func (s *step) compatible(a, b outcome) bool {
	switch {
	case a.fault != nil || b.fault != nil:
		return false
	case !a.present || !b.present:
		return true
	case s.method == tells || s.method == mayProve:
		return true
	}
	return a.answer.equal(b.answer) && slices.EqualFunc(a.lastWrites(), b.lastWrites(), write.equal) && a.sameWork(b)
}

// lastWrites returns the last write of each row, by ascending key.
func (o outcome) lastWrites() []write {
	writes := slices.Clone(o.writes)
	slices.Reverse(writes)
	slices.SortStableFunc(writes, func(a, b write) int { return bytes.Compare(a.key, b.key) })
	return slices.CompactFunc(writes, func(a, b write) bool { return bytes.Equal(a.key, b.key) })
}

// sortedBytes is the same for two outcomes that consist of the same parts in any order.
func (o outcome) sortedBytes() []byte {
	all := bytes.Clone(o.result)
	for _, w := range o.writes {
		all = append(append(all, w.key...), w.value...)
	}
	slices.Sort(all)
	return all
}

// side is one of two outcomes that differ, with a phrase that says where it comes from.
type side struct {
	label string
	outcome
}

// difference describes the first row in which two outcomes differ, and their answers if those do.
func (s *step) difference(a, b side) string {
	both := func(what, x, y string) string {
		return fmt.Sprintf("\n%s\n    %s: %s\n    %s: %s", what, a.label, x, b.label, y)
	}
	for _, x := range []side{a, b} {
		if x.fault != nil {
			return "\nOnly " + x.label + ": " + x.fault.text
		}
	}
	text := ""
	if key, x, y, differ := firstDifference(a.lastWrites(), b.lastWrites()); differ {
		text = both("The first row that differs is "+quote(key)+":", x, y)
	}
	if !bytes.Equal(a.result, b.result) {
		x, y := quoteBoth(a.result, b.result)
		text += both("It has two results:", x, y)
	} else if !a.answer.equal(b.answer) {
		text += both("It has two results:", s.show(a.answer), s.show(b.answer))
	}
	if text == "" && !a.sameWork(b.outcome) {
		return both("It does a different amount of work, so replicas would end a busy batch at different requests:", a.work.String(), b.work.String())
	} else if text == "" {
		return "\nIt writes the same rows in another order."
	}
	return text
}

// firstDifference compares two results of lastWrites.
func firstDifference(a, b []write) (key []byte, x, y string, differ bool) {
	for len(a) > 0 && len(b) > 0 && a[0].equal(b[0]) {
		a, b = a[1:], b[1:]
	}
	const untouched = "not written"
	show := func(w write, quoted string) string {
		if w.deleted {
			return "deleted"
		}
		return quoted
	}
	switch {
	case len(a) == 0 && len(b) == 0:
		return nil, "", "", false
	case len(b) == 0 || len(a) > 0 && bytes.Compare(a[0].key, b[0].key) < 0:
		return a[0].key, show(a[0], quote(a[0].value)), untouched, true
	case len(a) == 0 || !bytes.Equal(a[0].key, b[0].key):
		return b[0].key, untouched, show(b[0], quote(b[0].value)), true
	}
	x, y = quoteBoth(a[0].value, b[0].value)
	return a[0].key, show(a[0], x), show(b[0], y), true
}
