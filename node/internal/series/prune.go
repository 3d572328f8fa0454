package series

import (
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/base/advice"
)

// Retention selects the backups that a prune deletes. The zero value selects none.
type Retention struct {
	Keep      int      // the newest so many stay
	KeepDaily int      // so does the last backup of each of so many days in UTC that have one, for each cluster
	Delete    []string // these go in any case
	Damaged   bool     // so do those that are known to be damaged
}

// expired returns those of a series' names that go. Those in final count as the last of their day,
// because they may have writes that their cluster's successor lacks.
func (r Retention) expired(names []string, final ...string) (expired []string) {
	days := map[string]bool{}
	kept := 0
	for _, name := range slices.Backward(names) {
		_, stamp, _ := strings.Cut(name, "-")
		day, _, _ := strings.Cut(stamp, "T")
		daily := !days[day] && len(days) < r.KeepDaily || days[day] && slices.Contains(final, name)
		if slices.Contains(r.Delete, name) || r.Keep+r.KeepDaily > 0 && kept >= r.Keep && !daily {
			expired = append(expired, name)
			continue
		}
		if kept++; daily {
			days[day] = true
		}
	}
	slices.Reverse(expired)
	return expired
}

// Pruned is the result of a prune.
type Pruned struct {
	Deleted []string // names of backups, oldest first
	Spared  []string // backups that stay only because newer ones lack the target of an unfinished restore, newest first
	Kept    int
	Freed   int64 // bytes

	// Retained replaces Freed in a versioned bucket, which keeps what is deleted as noncurrent versions.
	Retained int64
}

// Prune deletes backups, and then every part that no remaining backup needs. It deletes
// nothing unless at least one backup remains, all that are known to be damaged are in
// r.Delete or r.Damaged is set, and each that goes has a successor which is at least as intact.
// Only names can select backups in a series of several clusters.
func (w *Writer) Prune(r Retention) (Pruned, error) {
	p, unused, err := w.planPrune(r)
	if err != nil {
		_ = w.noteDamage(err) // otherwise the next prune finds it again, and a scrub does too
		return p, err
	}
	return p, w.locked.Delete(slices.Concat(p.Deleted, unused)...)
}

// PreviewPrune returns what Writer.Prune would do. It writes nothing, not even a lock.
func (s Series) PreviewPrune(r Retention) (Pruned, error) {
	p, _, err := s.planPrune(r)
	return p, err
}

// planPrune also returns the objects of the parts that go.
func (s Series) planPrune(r Retention) (Pruned, []string, error) {
	names, err := s.Names()
	if err != nil {
		return Pruned{}, nil, err
	}
	for _, name := range r.Delete {
		if !slices.Contains(names, name) {
			return Pruned{}, nil, advice.Refuse("see `tagma backup ls`", "%s has no backup %q", s, name)
		}
	}
	known, err := s.survey(names)
	if err != nil {
		return Pruned{}, nil, err
	}
	if r.Delete, err = known.deletions(r); err != nil {
		return Pruned{}, nil, err
	}
	candidates := known.except(r.Delete)
	var a authors
	if r.Keep+r.KeepDaily > 0 { // a foreign backup must not count as one of those to keep
		a = authorsOf(candidates)
		if err := s.requireRelated(a); err != nil {
			return Pruned{}, nil, err
		}
	}
	p := Pruned{Deleted: without(r.expired(names, a.finalBackups()...), a.reserved(r.Keep))}
	for _, name := range s.lastCopies(candidates) {
		if slices.Contains(p.Deleted, name) {
			p.Spared = append(p.Spared, name)
		}
	}
	p.Deleted = without(p.Deleted, p.Spared)
	if p.Kept = len(names) - len(p.Deleted); p.Kept == 0 {
		return Pruned{}, nil, advice.Refuse("take a backup first, or delete the whole directory", "no backup would remain in %s", s)
	}
	unused, err := s.unusedParts(known.partsExcept(p.Deleted))
	if err == nil {
		err = s.checkSuccessors(names, p.Deleted)
	}
	if err != nil {
		return Pruned{}, nil, err
	}
	for _, object := range unused {
		if size, err := s.store.Size(object); err == nil || Withheld(err) {
			p.Freed += size
		}
	}
	if p.Freed > 0 && s.store.KeepsDeleted() {
		p.Freed, p.Retained = 0, p.Freed
	}
	return p, unused, nil
}

func without(names, others []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return slices.Contains(others, name) })
}

// unusedParts returns the objects of all parts but those with the used names.
func (s Series) unusedParts(used map[string]bool) (objects []string, err error) {
	all, err := s.store.List(s.parts())
	for _, name := range all {
		if object := s.parts() + "/" + name; IsPart(object) && !used[name] {
			objects = append(objects, object)
		}
	}
	return objects, err
}
