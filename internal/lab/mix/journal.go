package mix

import (
	"errors"
	"io"
	"log"
	"maps"
	"slices"
	"sync"

	"github.com/tagma-db/tagma/internal/lab/model"
)

// Report is the result of a run.
type Report struct {
	Violations []*model.Violation // the first of each kind, in order
	Pairs      Matrix
}

// journal writes a run's list of operations, and collects its report.
type journal struct {
	log     *log.Logger
	reached Matrix // by earlier runs

	mu     sync.Mutex
	active map[string]int          // by entry
	ended  map[string]model.Moment // by entry, when it was last under way
	counts map[string]int          // of the entries' successes, and of events
	report Report
	wake   map[string]chan struct{} // by application; constant
}

func newJournal(w io.Writer, reached Matrix) *journal {
	j := &journal{reached: reached, log: log.New(w, "", log.Lmicroseconds), active: map[string]int{}, ended: map[string]model.Moment{}, counts: map[string]int{}, report: Report{Pairs: Matrix{}}}
	j.wake = map[string]chan struct{}{}
	for _, e := range selected(application, Names()) {
		j.wake[e.name] = make(chan struct{})
	}
	return j
}

// missing reports whether two entries have never overlapped.
func (j *journal) missing(a, b string) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.reached[pair(a, b)]+j.report.Pairs[pair(a, b)] == 0
}

// wakeApplications ends the pause of those that have never overlapped with an entry.
func (j *journal) wakeApplications(name string) {
	for app, wake := range j.wake {
		if j.missing(app, name) {
			select {
			case wake <- struct{}{}:
			default:
			}
		}
	}
}

// begin marks an entry as under way until its result is called.
func (j *journal) begin(name string) (end func()) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for other, count := range j.active {
		if count > 0 && other != name {
			j.report.Pairs[pair(name, other)] = 1
		}
	}
	j.active[name]++
	return func() {
		j.mu.Lock()
		defer j.mu.Unlock()
		j.active[name]--
		j.ended[name] = model.Now()
	}
}

// underWaySince reports whether one of some entries has been under way since a moment.
func (j *journal) underWaySince(m model.Moment, names ...string) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.ContainsFunc(names, func(name string) bool { return j.active[name] > 0 || j.ended[name] > m })
}

// note records how an operation has ended. Faults cause errors, so only a violation fails the run.
func (j *journal) note(name string, err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	v, violated := errors.AsType[*model.Violation](err)
	switch {
	case err == nil:
		j.counts[name]++
		j.log.Printf("%s: ok", name)
	case !violated:
		j.log.Printf("%s: failed: %v", name, err)
	default:
		j.log.Printf("%s: VIOLATION of %v", name, v)
		if !j.report.Has(v.Kind) {
			j.report.Violations = append(j.report.Violations, v)
		}
	}
}

// Has reports whether the run has had a violation of this kind.
func (r Report) Has(kind string) bool {
	return slices.ContainsFunc(r.Violations, func(v *model.Violation) bool { return v.Kind == kind })
}

func (j *journal) overlapped(a, b string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.report.Pairs[pair(a, b)] = 1
}

func (j *journal) count(event string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.counts[event]++
}

// countSuccess counts an event unless there is an error, which it returns.
func (j *journal) countSuccess(event string, err error) error {
	if err == nil {
		j.count(event)
	}
	return err
}

func (j *journal) counted() map[string]int {
	j.mu.Lock()
	defer j.mu.Unlock()
	return maps.Clone(j.counts)
}

func (j *journal) violated() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return len(j.report.Violations) > 0
}
