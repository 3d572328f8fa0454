package series

import (
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/damage"
)

// survey is what a prune knows of the backups before it reads their successors, oldest first.
// The prune decides on these indexes. If it read one again, a failure would hide a reason to keep a backup.
type survey []surveyed

type surveyed struct {
	name   string
	index  *Index // nil if it could not be read
	parts  []Part
	damage error // of the index or the first part that has any
}

func (s Series) survey(names []string) (all survey, _ error) {
	check, err := s.KnownDamage()
	if StoreFailed(err) {
		return nil, err
	} else if err != nil {
		return nil, advice.Refuse("take a backup, which replaces that file, or delete it and run `tagma backup ls --check`", "nothing was deleted, because the record of damaged files is lost: %w", err)
	}
	checked := map[Part]error{}
	for _, name := range names {
		b := surveyed{name: name}
		x, err := s.Index(name)
		if b.damage = err; err == nil {
			b.index = x
			b.parts = x.Parts()
		}
		for _, p := range b.parts {
			if _, ok := checked[p]; !ok {
				checked[p] = check(p)
			}
			if StoreFailed(checked[p]) {
				return nil, checked[p]
			}
			b.damage = cmp.Or(b.damage, checked[p])
		}
		if StoreFailed(b.damage) {
			return nil, b.damage
		}
		all = append(all, b)
	}
	return all, nil
}

// deletions returns the backups that go in any case. It fails if a damaged one is not among them,
// because the operator must decide between repairing it and giving it up.
func (all survey) deletions(r Retention) ([]string, error) {
	names := slices.Clone(r.Delete)
	for _, b := range slices.Backward(all) {
		switch {
		case b.damage == nil || slices.Contains(r.Delete, b.name):
		case r.Damaged && damage.ProvesLoss(b.damage):
			names = append(names, b.name)
		default:
			return nil, refusePrune(b.name, b.damage)
		}
	}
	return names, nil
}

// except leaves out some backups. Without those of deletions, all have their index.
func (all survey) except(names []string) survey {
	return slices.DeleteFunc(slices.Clone(all), func(b surveyed) bool { return slices.Contains(names, b.name) })
}

// partsExcept returns the names of the parts that the other backups need.
func (all survey) partsExcept(deleted []string) map[string]bool {
	used := map[string]bool{}
	for _, b := range all {
		if !slices.Contains(deleted, b.name) {
			for _, p := range b.parts {
				used[p.name()] = true
			}
		}
	}
	return used
}
