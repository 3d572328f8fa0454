package main

import (
	"context"
	"os"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/test/overlay"
)

// A test runs with all its open mutants switched on at once, because it passes with most of them. If it fails:
//
//  1. It runs without mutants. If it fails then too, it can kill none.
//  2. The mutants that made no difference in that run have passed.
//  3. If one mutant made a difference in the failed run, that one is killed if it does so again. Otherwise each half of the others is examined in turn.
//
// For example, one culprit among 32 suspects takes at most fourteen runs, and 32 harmless mutants take one.
// Two mutants of one line may cancel each other, as in a.F() < b.F(), so they never run together. Others rarely do, and then
// count as survivors: the killed share errs downwards.

// newMutantSearch returns a search for tests that kill the wanted mutants.
func newMutantSearch(o options, name string, m *module, mutants []*site) (*search, error) {
	s, err := newSearch(o, name, m, mutants)
	if err != nil {
		return nil, err
	}
	s.examine = s.examineMutants
	return s, nil
}

func (s *search) costOf(t test) (c cost, known bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c, known = s.hints.Costs[t]
	return c, known
}

func (s *search) examineMutants(ctx context.Context, t test, mutants []*site) error {
	if _, known := s.costOf(t); !known {
		if err := s.acquitByControl(ctx, t, nil); err != nil {
			return err
		}
	}
	mutants = s.owedBy(t, among(mutants...))
	if len(mutants) == 0 {
		return nil
	}
	together := onePerLine(mutants)
	expected, _ := s.costOf(t)
	o, err := s.trial(ctx, t, together, expected.limit())
	if err != nil {
		return err
	}
	if o.passed {
		err = s.acquit(t, together)
	} else {
		err = s.blame(ctx, t, slices.DeleteFunc(together, func(x *site) bool { return !slices.Contains(o.hit, x) }), o)
	}
	if err != nil {
		return err
	}
	return s.examineMutants(ctx, t, mutants)
}

func onePerLine(mutants []*site) (chosen []*site) {
	for _, x := range mutants {
		if !slices.ContainsFunc(chosen, func(other *site) bool { return other.file == x.file && other.line == x.line }) {
			chosen = append(chosen, x)
		}
	}
	return chosen
}

// blame kills or acquits each of the mutants that have made a difference in a failed run.
func (s *search) blame(ctx context.Context, t test, suspects []*site, failure outcome) error {
	if err := s.acquitByControl(ctx, t, suspects); err != nil {
		return err
	}
	switch len(suspects) {
	case 0: // no mutant has caused this failure, so the test is unreliable here
		return s.giveUp(t)
	case 1:
		return s.convict(ctx, t, suspects[0], failure)
	}
	for half := range slices.Chunk(suspects, (len(suspects)+1)/2) {
		if err := s.examineMutants(ctx, t, half); err != nil {
			return err
		}
	}
	return nil
}

func (s *search) acquit(t test, mutants []*site) error {
	return s.update(t, func(known *testProgress) {
		for _, x := range mutants {
			known.Passed[x.key] = true
		}
	})
}

// giveUp leaves an unreliable test out of the rest of this run.
func (s *search) giveUp(t test) error {
	return s.update(t, func(known *testProgress) { known.GivenUp = true })
}

// acquitByControl acquits the mutants that make no difference to a test, except for the suspects.
func (s *search) acquitByControl(ctx context.Context, t test, suspects []*site) error {
	o, err := s.control(ctx, t)
	if err != nil {
		return err
	}
	if !o.passed {
		return s.giveUp(t)
	}
	return s.acquit(t, s.owedBy(t, func(x *site) bool { return !slices.Contains(o.hit, x) && !slices.Contains(suspects, x) }))
}

// convict records a kill. A failure may be due to the machine, such as a missed deadline or a full disk, and the control may
// have run before that began. So the test must now pass without the mutant, and then fail with it again. Only the verdict of a simulator stands.
func (s *search) convict(ctx context.Context, t test, x *site, o outcome) error {
	if len(s.owedBy(t, among(x))) == 0 {
		return nil
	}
	if o.exceeded || !(scope{"sim/..."}).has(t.dir()) {
		without, err := s.runControl(ctx, t)
		if err != nil {
			return err
		} else if !without.passed {
			return s.giveUp(t)
		}
		if o, err = s.trial(ctx, t, []*site{x}, without.cost.limit()); err != nil {
			return err
		} else if o.passed {
			return s.acquit(t, []*site{x})
		}
	}
	if err := s.keepOutput(x.key, o); err != nil {
		return err
	}
	return s.update(t, func(*testProgress) { s.settle(x, settlement{t, o.exceeded}) })
}

func (s *search) logFile(name string) string {
	return overlay.Path(s.dir, strings.ReplaceAll(name, " ", ".")) + ".log"
}

func (s *search) keepOutput(name string, o outcome) error {
	return os.WriteFile(s.logFile(name), []byte(o.output), 0o600)
}

const killed, survived, open = "killed", "SURVIVED", "open"

// verdict describes a mutant after a search, which may have left out tests.
func (s *search) verdict(x *site, complete bool) (status, detail string) {
	switch how := s.progress.Settled[x.key]; {
	case how.Exceeded:
		return killed, string(how.By) + " exceeds its time or memory"
	case how.By != "":
		return killed, string(how.By)
	case !complete:
		return open, "some tests have not run"
	case !s.progress.Covered[x.key]:
		return survived, "no test runs it"
	case !s.progress.Hit[x.key]:
		return survived, "it makes no difference in any test"
	}
	return survived, "no test notices the difference"
}
