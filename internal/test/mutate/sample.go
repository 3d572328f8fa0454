package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// selection returns the filter for mutants that the option "only" describes.
func (o options) selection() (func(*site) bool, error) {
	if op := operator(o.only); slices.Contains([]operator{opGuard, opBound, opQuorum, opDrop, opSync, opNever, opAlways}, op) {
		return func(x *site) bool { return x.operator == op }, nil
	}
	pattern, err := regexp.Compile(o.only)
	if err != nil {
		return nil, fmt.Errorf("ONLY is neither an operator nor a regular expression: %w", err)
	}
	return func(x *site) bool { return pattern.MatchString(x.file.name + " " + x.function + " " + x.label()) }, nil
}

// shuffled returns mutants in the order of a seed. A mutant keeps its rank among the others when the source changes.
func shuffled(mutants []*site, seed uint64) []*site {
	ranks := map[*site]string{}
	for _, x := range mutants {
		ranks[x] = shortHash(fmt.Sprint(seed), x.key)
	}
	return slices.SortedFunc(slices.Values(mutants), func(a, b *site) int { return cmp.Compare(ranks[a], ranks[b]) })
}

// judgeSample prints a verdict for each of the seed's first mutants whose statement a test runs. Survivors are no error.
func judgeSample(ctx context.Context, o options, whole scope) error {
	selected, err := o.selection()
	if err != nil {
		return err
	}
	whole = slices.Concat(whole, scope(strings.Fields(o.packages))) // a sample can be drawn from any package
	m, _, sites, err := loadSites(o, whole)
	if err != nil {
		return err
	}
	// Most mutants of a sync are also those of a dropped statement, and must not be drawn twice as often.
	sites = slices.DeleteFunc(sites, func(x *site) bool {
		return x.operator == opCheck || x.operator == opSync && o.only != string(opSync) || !selected(x)
	})
	population, size := len(sites), cmp.Or(o.size, len(sites))
	// Only the run shows what is covered, so it plants spares.
	candidates := shuffled(sites, o.seed)[:min(size+size/4+10, population)]
	s, err := newMutantSearch(o, "sample", m, slices.DeleteFunc(sites, func(x *site) bool { return !slices.Contains(candidates, x) }))
	if err != nil {
		return err
	}
	isCovered := func(x *site) bool { return s.progress.Covered[x.key] || s.isSettled(x) }
	s.wanted = func() []*site {
		end := 0
		for covered := 0; end < len(candidates) && covered < size; end++ {
			if isCovered(candidates[end]) {
				covered++
			}
		}
		return candidates[:end]
	}
	if err = s.run(ctx); err != nil && !errors.Is(err, errUnfinished) {
		return err
	}
	counts, sample := map[string]int{}, slices.DeleteFunc(slices.Clone(s.wanted()), func(x *site) bool { return !isCovered(x) })
	for _, x := range sample {
		status, detail := s.verdict(x, err == nil && !o.near)
		counts[status]++
		s.printf("%s\t%s\t%s\n", status, x, detail)
	}
	s.printf("seed %d drew %d covered mutants of %d, and passed over %d uncovered ones: %d killed (%.1f%%), %d survived, %d open\n", o.seed, len(sample),
		population, len(s.wanted())-len(sample), counts[killed], 100*float64(counts[killed])/float64(max(len(sample), 1)), counts[survived], counts[open])
	return err
}
