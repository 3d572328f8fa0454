package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
)

const (
	guardsList = "sim/mutants/guards.txt"
	// timingReason starts the reason of a check that refuses in some runs of the tests, and not in others.
	timingReason = "timing:"
)

// guardSearch looks for tests that make checks refuse. Checks of one function may have the same text,
// and each line of the list then exempts any one of them.
type guardSearch struct {
	*search
	twins  map[*site][]*site // the checks with the same subject, including itself
	listed map[*site]int     // how many lines have its subject
}

// checkGuards fails if a check never refuses and is not listed, or if a line of the list is stale.
func checkGuards(ctx context.Context, o options, whole scope) error {
	m, dirs, sites, err := loadSites(o, whole)
	if err != nil {
		return err
	}
	list, err := readExemptions(o, m, guardsList, dirs)
	if err != nil {
		return err
	}
	g := &guardSearch{twins: map[*site][]*site{}, listed: map[*site]int{}}
	if g.search, err = newSearch(o, "guards", m, slices.DeleteFunc(sites, func(x *site) bool { return x.operator != opCheck })); err != nil {
		return err
	}
	checks, lines := map[string][]*site{}, map[string]int{}
	for _, x := range g.sites {
		checks[x.subject()] = append(checks[x.subject()], x)
	}
	for _, e := range list {
		lines[e.subject()]++
	}
	for _, x := range g.sites {
		g.twins[x], g.listed[x] = checks[x.subject()], lines[x.subject()]
	}
	// A listed check skips the last round, or every run would go through all tests.
	g.examine, g.worthLastRound = g.examineChecks, g.isUnlisted
	if err = g.run(ctx); err != nil && !errors.Is(err, errUnfinished) {
		return err
	}
	return errors.Join(g.report(g.staleLines(list, checks)), err)
}

// examineChecks settles every check that a passing test makes refuse, whichever it was run for.
func (g *guardSearch) examineChecks(ctx context.Context, t test, _ []*site) error {
	o, err := g.control(ctx, t)
	if err != nil || !o.passed { // a test that fails proves nothing, and the next run tries it again
		return err
	}
	return g.update(t, func(known *testProgress) {
		known.Done = true
		for _, x := range o.hit {
			g.settle(x, settlement{By: t})
		}
	})
}

func (g *guardSearch) unsettled(checks []*site) []*site {
	return slices.DeleteFunc(slices.Clone(checks), g.isSettled)
}

func (g *guardSearch) isUnlisted(x *site) bool {
	return !g.isSettled(x) && len(g.unsettled(g.twins[x])) > g.listed[x]
}

func (g *guardSearch) staleLines(list []exemption, checks map[string][]*site) (stale []string) {
	used := map[string]int{}
	for _, e := range list {
		twins := checks[e.subject()]
		used[e.subject()]++
		switch {
		case used[e.subject()] > len(twins):
			stale = append(stale, fmt.Sprintf("%s\t%s\tthe source has no such check", e.where, e.subject()))
		case used[e.subject()] > len(g.unsettled(twins)) && !strings.HasPrefix(e.reason, timingReason):
			by := g.progress.Settled[twins[slices.IndexFunc(twins, g.isSettled)].key].By
			stale = append(stale, fmt.Sprintf("%s\t%s\t%s makes it refuse", e.where, e.subject(), by))
		}
	}
	return stale
}

func (g *guardSearch) report(stale []string) error {
	unsettled, unlisted := g.unsettled(g.sites), 0
	for _, x := range unsettled {
		status := "listed"
		if g.isUnlisted(x) {
			status, unlisted = "UNTESTED", unlisted+1
		}
		g.printf("%s\t%s:%d\t%s\t%s\n", status, x.file.name, x.line, x.function, x.text)
	}
	for _, line := range stale {
		g.printf("STALE\t%s\n", line)
	}
	g.printf("%d checks: %d refuse in a test, %d are listed, and %d are neither; %d lines of the list are stale\n",
		len(g.sites), len(g.sites)-len(unsettled), len(unsettled)-unlisted, unlisted, len(stale))
	if unlisted+len(stale) > 0 {
		return fmt.Errorf("make each UNTESTED check refuse in a test of the quick tier, or explain it in %s, and delete the STALE lines there", guardsList)
	}
	return nil
}
