package sim

import (
	"cmp"
	"fmt"

	"github.com/tagma-db/tagma/internal/base/embedding"
	"github.com/tagma-db/tagma/internal/base/isolate"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/sim/internal/contract"
)

// Test is what Check needs of a *testing.T.
type Test interface {
	Helper()
	Errorf(format string, args ...any)
}

// Runs of Check, and the messages of each before its faults are healed: all
// together a few seconds.
const (
	checkRuns     = 40
	checkMessages = 2500
)

// checkLeaseLagMillis is Call.LeaseLag in some of the runs.
const checkLeaseLagMillis = 90_500

// Check tests a state machine of your own, as [CheckWith] does with the options Machine and Operation.
// It fails only for what harms a running cluster: a machine that is not deterministic, panics or
// corrupts its rows, a Read that writes or differs from Execute, a Version that falls, and an Expire
// that leaves its deadline. Prefer CheckWith, which enforces the other rules of package machine too.
func Check(t Test, newMachine func() machine.Machine, operation func(*Chooser) []byte) {
	t.Helper()
	CheckWith(t, CheckOptions{Machine: newMachine, Operation: func(c *Chooser, _ Exchange) []byte { return operation(c) }, lenient: true})
}

// CheckOptions describe a test of a state machine. Machine and Operation are required.
type CheckOptions struct {
	// Machine returns a new instance of the machine. It is called whenever a replica starts, so what
	// the machine keeps outside its rows shows as a difference between replicas.
	Machine func() machine.Machine

	// Operation returns a client's next operation. last is that client's most recent answered one,
	// so it can, for example, complete the job that it has just claimed. Include malformed
	// operations, because a client can send any bytes. Use only c and last, so that a seed repeats.
	Operation func(c *Chooser, last Exchange) []byte

	// Invariant, if not nil, returns an error for rows that must never occur. It runs after each
	// operation, timer, restore and version jump that has changed the rows. It cannot write them.
	Invariant func(rows machine.Rows) error

	// Previous, if not nil, returns an instance of the release that Machine is to replace. Each group
	// then starts with it, restarts its replicas with Machine one at a time, and finally enables the
	// new machine versions. Until then, both releases must answer every operation alike, also one
	// that only the new release knows; see [machine.Versioned].
	Previous func() machine.Machine

	// Seed is the seed of the first run, and each further run takes the next. The default is 1.
	Seed uint64

	// Runs is the number of seeds. The default is 40, which takes a few seconds.
	Runs int

	lenient bool // for Check
}

// Exchange is an operation of a simulated client, and the result that the client has accepted.
type Exchange struct {
	// Client numbers the two to six clients of a run from 0. Each has its own key, and the calls of
	// client 0 have [machine.Call.Delegate] set.
	Client int
	// Op and Result are nil until the client has had an answer.
	Op, Result []byte
}

// CheckWith replicates a state machine of your own in simulated groups with crashes, power losses,
// partitions and Byzantine replicas. It stops at the first fault, and fails the test with the kind of
// fault, the operation, the first row that differs and the seed. It finds:
//
//   - Results or writes that depend on the wall clock, on map order, on randomness or on state
//     outside the rows.
//   - A panic, also one of a handler that package service turns into an error.
//   - Misuse of [machine.Rows], such as a slice that is used after the next write, and a result that
//     aliases the rows or the operation.
//   - A broken contract of an optional interface. For example, Read must write nothing and agree with
//     Execute, Version must rise when a read's result changes, Expire must get past its deadline, and
//     a deletion, a restore or a recovery must not lower the version.
//   - A change between two releases that no machine version gates, and a broken invariant.
//   - A machine that is a [machine.Stateless] only because it embeds one. Its own effects outside the
//     rows would happen twice, which no comparison of replicas can show.
//
// The runs use the newest protocol version, and take a [machine.Versioned] through its versions.
// Call.Time sometimes skips ahead, so timers of up to a year fire.
//
// To find uses of the wall clock, CheckWith repeats calls in another year, in a [testing/synctest] bubble.
// That is not safe inside another bubble, or beside goroutines other than tests, to which the machine might
// hand work. CheckWith then repeats the calls a second later instead, and says so in the test's log.
func CheckWith(t Test, o CheckOptions) {
	t.Helper()
	if o.Machine == nil || o.Operation == nil || o.Runs < 0 {
		t.Errorf("sim.CheckOptions needs a Machine and an Operation, and Runs must not be negative")
		return
	}
	clock := isolate.NewClock(t)
	m := o.Machine()
	if from, inherits := embedding.InheritsStateless(m); inherits {
		t.Errorf("%T inherits the marker of machine.Stateless from %s, so replicas may execute an operation twice.\n"+
			"If it has no effect outside its rows, declare KeepsAllStateInRows on it. Otherwise embed an interface without that method, such as machine.Machine.", m, from)
		return
	}
	var subject *contract.Subject
	if fault := contract.Catch(func() { subject = o.subject(clock) }); fault != nil {
		t.Errorf("sim.Check %v", fault)
		return
	}
	for run := range cmp.Or(o.Runs, checkRuns) {
		seed := cmp.Or(o.Seed, 1) + uint64(run)
		first, last := versionsOf(seed, subject)
		if failure := checkRun(seed, newService(subject, o.Operation, first, last)); failure != "" {
			if limit := clock.Limit(); limit != "" {
				failure += "\nThe cause may also be the wall clock. " + limit
			}
			t.Errorf("sim.Check %s\nThis run has the seed %[2]d. To repeat it alone, set Seed: %[2]d, Runs: 1 in sim.CheckOptions.", failure, seed)
			return
		}
	}
	if log, ok := t.(interface{ Log(args ...any) }); ok && clock.Limit() != "" {
		log.Log("sim.Check has looked only for uses of the wall clock that change within a second. " + clock.Limit())
	}
}

func (o CheckOptions) subject(clock *isolate.Clock) *contract.Subject {
	s := &contract.Subject{Current: contract.NewRelease(o.Machine), Invariant: o.Invariant, Lenient: o.lenient, Freeze: clock.Freeze,
		Stack: func() string { return isolate.PanicStack(contract.Package) }}
	if o.Previous != nil {
		s.Previous = contract.NewRelease(o.Previous)
		s.Current.MustFollow(s.Previous)
	}
	return s
}

// checkRun makes one run, and describes what it has found.
func checkRun(seed uint64, s *service) (failure string) {
	if seed%3 == 0 {
		s.reference.LeaseLag = checkLeaseLagMillis
	}
	fault := contract.Catch(func() {
		w := newWorld(seed, Options{Tier: "model", Messages: checkMessages, service: s})
		if r := w.run(); r.Violation != "" {
			failure = fmt.Sprintf("found that the group broke %s\nIs the machine deterministic? Results and writes may follow from the rows and the call alone.", r.Violation)
		} else {
			s.goOn(w)
			s.reference.Finish()
		}
		s.reference.Repeat(seed%4 >= 2) // it may also name the cause of a violation
	})
	if fault != nil {
		return fault.Error()
	}
	return failure
}

// versionsOf returns the machine versions that a seed's run begins and ends with.
func versionsOf(seed uint64, s *contract.Subject) (first, last int) {
	first, last = s.Current.Oldest, s.Current.Newest
	if s.Previous != nil {
		first = max(first, s.Previous.Oldest)
	}
	switch {
	case last == 1 || first == 1 && seed%4 == 0:
		return 1, 1
	case s.Previous != nil && seed%4 == 0: // the two releases are compared for a whole run
		last = first
	case s.Previous == nil && seed%4 == 3: // as in a new cluster
		first = last
	}
	return first, last
}
