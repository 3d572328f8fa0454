package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/internal/test/overlay"
)

// The quick tier takes minutes, so a run cannot afford it for each site. But one test is enough to settle a site, and
// most sites are settled by a test that takes milliseconds. A search therefore has three rounds, each for the sites that are left:
//
//  1. The test that settled the site last time.
//  2. The tests of the site's own package.
//  3. The tests of all packages that link the site's package.
//
// Each round starts with its cheapest tests, and runs a test once for all its open sites. For example, after a change to
// storage, round 1 settles nearly all of its checks, and a new one that storage's tests never reach is alone in round 3.

// search finds a test that settles each site. Its methods are safe for concurrent use.
type search struct {
	*build
	options options
	// examine runs a test for sites, and records what it shows.
	examine func(ctx context.Context, t test, sites []*site) error
	// wanted returns the sites that are worth a run of a test. It is called with mu held.
	wanted func() []*site
	// worthLastRound reports whether a site is worth the tests of other packages. It is called with mu held.
	worthLastRound func(*site) bool

	controls overlay.Memo[test, control]

	mu       sync.Mutex
	progress *progress
	hints    hints
	saved    time.Time
	runs     int
	spent    time.Duration // of CPU time, without the compiler's
}

var errUnfinished = errors.New("the run was stopped; the same command resumes it")

// newSearch plants sites. Its name separates its progress from that of other commands.
func newSearch(o options, name string, m *module, sites []*site) (s *search, err error) {
	s = &search{options: o, saved: time.Now(), worthLastRound: func(*site) bool { return true }}
	s.wanted = func() []*site { return sites }
	if s.build, err = plant(m, filepath.Join(o.cache, name+"-"+shortHash(o.root)), sites); err != nil {
		return nil, err
	}
	if s.progress, err = loadProgress(s.progressFile(), s.build); err != nil {
		return nil, err
	}
	s.hints, err = loadHints(s.hintsFile())
	return s, err
}

func (s *search) progressFile() string { return filepath.Join(s.dir, "progress.json") }
func (s *search) hintsFile() string    { return filepath.Join(s.options.cache, "hints.json") }

func (s *search) save() error {
	s.saved = time.Now()
	return errors.Join(saveJSON(s.progressFile(), s.progress), s.hints.save(s.hintsFile()))
}

// run makes the rounds. It returns errUnfinished if the context ends first.
func (s *search) run(ctx context.Context) error {
	remembered := maps.Clone(s.hints.Settled)
	rounds := []func(test, *site) bool{
		func(t test, x *site) bool { return remembered[x.key] == t },
		func(t test, x *site) bool { return x.dir() == t.dir() },
		func(t test, x *site) bool {
			return !s.options.near && slices.Contains(s.byDir[t.dir()].linked, x.dir()) && s.worthLastRound(x)
		},
	}
	var err error
	for i := 0; i < len(rounds) && err == nil; i++ {
		err = s.sweep(ctx, rounds[i])
		s.printf("round %d: %d sites are settled, after %d runs of tests and %s of their CPU time\n", i+1, len(s.progress.Settled), s.runs, s.spent.Round(time.Second))
	}
	for _, t := range slices.Sorted(maps.Keys(s.progress.Tests)) {
		if s.progress.Tests[t].Failed {
			s.printf("warning: %s fails without a mutant; its output is in %s\n", t, s.logFile(string(t)))
		}
	}
	if ctx.Err() != nil && err != nil {
		err = errUnfinished
	}
	return cmp.Or(s.save(), err)
}

func (s *search) printf(format string, args ...any) {
	_, _ = fmt.Fprintf(s.options.out, format, args...) // there is nowhere to report a failure
}

// cheapestFirst returns all tests. One that has never run is the more expensive, the more packages it links.
func (s *search) cheapestFirst() (tests []test) {
	estimates := map[test]time.Duration{}
	for _, p := range s.packages {
		for _, name := range p.tests {
			t := test(p.dir + " " + name)
			known := s.hints.Costs[t]
			tests, estimates[t] = append(tests, t), cmp.Or(known.CPU+known.Wall/20, time.Duration(len(p.linked))*10*time.Millisecond)
		}
	}
	slices.SortStableFunc(tests, func(a, b test) int { return cmp.Compare(estimates[a], estimates[b]) })
	return tests
}

// sweep examines each test with the open sites that a round pairs it with.
func (s *search) sweep(ctx context.Context, paired func(test, *site) bool) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	tests := s.cheapestFirst()
	owed := func(t test) []*site { return s.owedBy(t, func(x *site) bool { return paired(t, x) }) }
	// each visits the tests that have work when their turn comes.
	each := func(workers int, visit func(test, []*site) error) {
		var running sync.WaitGroup
		var next atomic.Int64
		for range workers {
			running.Go(func() {
				for i := next.Add(1) - 1; i < int64(len(tests)) && ctx.Err() == nil; i = next.Add(1) - 1 {
					if sites := owed(tests[i]); len(sites) > 0 {
						if err := visit(tests[i], sites); err != nil {
							fail(err)
						}
					}
				}
			})
		}
		running.Wait()
	}
	// The compiler works ahead, or all workers would wait for each package in turn.
	var compiling sync.WaitGroup
	var claimed sync.Map
	compiling.Go(func() {
		each((s.options.workers+1)/2, func(t test, _ []*site) (err error) {
			if _, taken := claimed.LoadOrStore(t.dir(), true); !taken {
				_, err = s.program(ctx, t.dir())
			}
			return err
		})
	})
	each(s.options.workers, func(t test, sites []*site) error { return s.examine(ctx, t, sites) })
	compiling.Wait()
	return context.Cause(ctx)
}

// owedBy returns the wanted sites that a test may still settle, if they pass a filter. That is called with mu held.
func (s *search) owedBy(t test, filter func(*site) bool) []*site {
	s.mu.Lock()
	defer s.mu.Unlock()
	known := cmp.Or(s.progress.Tests[t], &testProgress{})
	return slices.DeleteFunc(slices.Clone(s.wanted()), func(x *site) bool {
		return known.Done || known.GivenUp || known.Passed[x.key] || s.isSettled(x) || !filter(x)
	})
}

func among(sites ...*site) func(*site) bool {
	return func(x *site) bool { return slices.Contains(sites, x) }
}

func (s *search) isSettled(x *site) bool { return s.progress.Settled[x.key].By != "" }

// update changes what is known of a test, and saves the progress now and then.
func (s *search) update(t test, change func(*testProgress)) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.progress.Tests[t] == nil {
		s.progress.Tests[t] = &testProgress{Program: s.digests[t.dir()], Passed: map[string]bool{}}
	}
	change(s.progress.Tests[t])
	if time.Since(s.saved) < 15*time.Second {
		return nil
	}
	return s.save()
}

// settle is called with mu held.
func (s *search) settle(x *site, how settlement) {
	if !s.isSettled(x) {
		s.progress.Settled[x.key], s.hints.Settled[x.key] = how, how.By
	}
}

// trial runs a test, and notes what it has reached.
func (s *search) trial(ctx context.Context, t test, on []*site, limit cost) (outcome, error) {
	o, err := s.try(ctx, t, on, limit)
	if err != nil {
		return o, err
	}
	return o, s.update(t, func(*testProgress) {
		s.runs, s.spent = s.runs+1, s.spent+o.cost.CPU
		if !o.passed && len(on) > 0 {
			return // a mutant may have led it to code that no test covers
		}
		for _, x := range o.covered {
			s.progress.Covered[x.key] = true
		}
		for _, x := range o.hit {
			s.progress.Hit[x.key] = true
		}
	})
}

// control is a test's run without mutants.
type control struct {
	outcome
	err error
}

// control returns the outcome of a test's first run without mutants.
func (s *search) control(ctx context.Context, t test) (outcome, error) {
	c := s.controls.Get(t, func() control {
		o, err := s.runControl(ctx, t)
		return control{o, err}
	})
	return c.outcome, c.err
}

func (s *search) runControl(ctx context.Context, t test) (outcome, error) {
	o, err := s.trial(ctx, t, nil, controlLimit)
	if err == nil && !o.passed {
		err = s.keepOutput(string(t), o)
	}
	if err != nil {
		return o, err
	}
	return o, s.update(t, func(known *testProgress) {
		known.Failed = !o.passed
		if o.passed {
			s.hints.Costs[t] = o.cost
		}
	})
}
