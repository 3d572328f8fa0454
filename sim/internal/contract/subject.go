package contract

import (
	"strings"

	"github.com/tagma-db/tagma/machine"
)

// Release is one build of a machine.
type Release struct {
	New            func() machine.Machine
	Oldest, Newest int    // the machine versions that it can execute
	name           string // empty unless it is a machine.Named
}

// NewRelease asks a machine for its name and versions, and checks them.
func NewRelease(newMachine func() machine.Machine) *Release {
	r, m := &Release{New: newMachine, Oldest: 1, Newest: 1}, newMachine()
	if m, ok := m.(machine.Versioned); ok {
		r.Oldest, r.Newest = m.MachineVersions()
	}
	if r.Oldest < 1 || r.Oldest > r.Newest || r.Newest > machine.MaxVersion {
		panic(badDeclaration.fault("MachineVersions returns %d and %d, but 1 ≤ oldest ≤ newest ≤ %d must hold.", r.Oldest, r.Newest, machine.MaxVersion))
	}
	if m, ok := m.(machine.Named); ok {
		r.name = m.MachineName()
		if r.name == "" || len(r.name) > 64 || strings.ContainsFunc(r.name, func(c rune) bool { return c <= ' ' || c > '~' }) {
			panic(badDeclaration.fault("MachineName returns %q, but a name has 1 to 64 printable ASCII characters and no spaces.", r.name))
		}
	}
	return r
}

// MustFollow checks that the nodes of a previous release can be restarted with r.
func (r *Release) MustFollow(previous *Release) {
	if previous.name != "" && previous.name != r.name {
		panic(badDeclaration.fault("The machine's name changes from %q to %q, so the new release refuses the data of the previous one.", previous.name, r.name))
	}
	if max(r.Oldest, previous.Oldest) > min(r.Newest, previous.Newest) {
		panic(badDeclaration.fault("The previous release has the machine versions %d to %d, and the new one %d to %d. A rolling upgrade needs one that both have.",
			previous.Oldest, previous.Newest, r.Oldest, r.Newest))
	}
}

// supports is false for a nil release.
func (r *Release) supports(version int) bool {
	return r != nil && r.Oldest <= version && version <= r.Newest
}

// Subject is what is checked, with the means that a pure package lacks.
type Subject struct {
	Current   *Release
	Previous  *Release                 // nil: there is none
	Invariant func(machine.Rows) error // nil: there is none
	// Lenient leaves out the rules that a machine can break and still work on today's replicas.
	Lenient bool
	// Freeze runs f while the computer's clock stands still, years in the past. Each call of leap
	// moves it on by about a decade and an odd part of every smaller unit. f may leap 20 times.
	Freeze func(f func(leap func()))
	// Stack describes the calls that have led to a panic, while it is being recovered.
	Stack func() string
}

// record is a step that has run on rows in memory.
type record struct {
	step   *step
	before table
	after  table
	outcome
}

func (s *Subject) try(m machine.Machine, before table, st *step, strict bool) record {
	rows := &draft{table: before}
	g := guard{store: rows, step: st, stack: s.Stack, strict: strict, lenient: s.Lenient}
	o := g.run(m)
	return record{st, before, rows.table, o}
}

// changed reports whether the step has left other rows than it found.
func (r record) changed() bool { return len(r.writes) > 0 && !r.before.equal(r.after) }
