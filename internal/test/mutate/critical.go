package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
)

const criticalList = "sim/mutants/critical.txt"

// criticalFunctions can cause a stall or a loss with almost any mutant, so all their mutants are critical.
var criticalFunctions = map[string]string{
	"internal/pbft/slotlog.go":              "slotLog.proposeAbove",
	"internal/session/indexed.go":           "Client.askByKind",
	"internal/state/storage/tail.go":        "Log.mayHideSync",
	"internal/server/multihost/linkwait.go": "Node.onUnreached",
}

func inCriticalFunction(x *site) bool { return criticalFunctions[x.file.name] == x.function }

// checkCritical fails unless each critical mutant is killed or listed, and each line of the list has a mutant.
func checkCritical(ctx context.Context, o options, whole scope) error {
	selected, err := o.selection()
	if err != nil {
		return err
	}
	m, dirs, sites, err := loadSites(o, whole)
	if err != nil {
		return err
	}
	list, err := readExemptions(o, m, criticalList, dirs)
	if err != nil {
		return err
	}
	// All are planted, so that neither the list nor the selection changes the build.
	s, err := newMutantSearch(o, "critical", m, slices.DeleteFunc(sites, func(x *site) bool {
		return x.operator != opQuorum && x.operator != opSync && (x.operator == opCheck || !inCriticalFunction(x))
	}))
	if err != nil {
		return err
	}
	reasons := map[string]string{}
	for _, e := range list {
		reasons[e.subject()] = e.reason
	}
	chosen := slices.DeleteFunc(slices.Clone(s.sites), func(x *site) bool { return !selected(x) })
	unexplained := slices.DeleteFunc(slices.Clone(chosen), func(x *site) bool { return reasons[x.subject()] != "" })
	s.wanted = func() []*site { return unexplained }
	if err = s.run(ctx); err != nil && !errors.Is(err, errUnfinished) {
		return err
	}
	dead, stale := 0, staleCritical(s, list)
	for _, x := range unexplained {
		status, detail := s.verdict(x, err == nil && !o.near)
		if status == killed {
			dead++
		}
		s.printf("%s\t%s\t%s\n", status, x, detail)
	}
	for _, line := range stale {
		s.printf("STALE\t%s\n", line)
	}
	s.printf("%d mutants: %d are killed, %d are explained, and %d are neither; %d entries are stale\n",
		len(chosen), dead, len(chosen)-len(unexplained), len(unexplained)-dead, len(stale))
	if dead < len(unexplained) || len(stale) > 0 {
		return errors.Join(fmt.Errorf("kill each of the others with a test of the quick tier, or explain it in %s, and update the STALE entries", criticalList), err)
	}
	return err
}

// staleCritical returns the lines of the list, and the critical functions, that have no mutant.
func staleCritical(s *search, list []exemption) (stale []string) {
	for _, e := range list {
		if !slices.ContainsFunc(s.sites, func(x *site) bool { return x.subject() == e.subject() }) {
			stale = append(stale, fmt.Sprintf("%s\t%s\tthe source has no such mutant", e.where, e.subject()))
		}
	}
	for file, function := range criticalFunctions {
		planted := slices.ContainsFunc(s.sites, func(x *site) bool { return x.file.name == file && inCriticalFunction(x) })
		if !planted && !s.options.limited() {
			stale = append(stale, fmt.Sprintf("criticalFunctions\t%s\t%s\tthe source has no such function", file, function))
		}
	}
	slices.Sort(stale)
	return stale
}
