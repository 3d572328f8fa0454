package series

import (
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/damage"
)

// successors proves that a prune deletes no intact backup in favour of damaged ones, without
// reading whole backups.
//
// A backup may go if a newer one remains whose other parts match their checksums. Either the parts
// that the two share are intact, and so is the newer backup, or both are damaged and nothing is lost.
// Neighbours share all but a layer of each group, so deleting the oldest of 25 hourly backups reads
// what the second oldest has written. If no newer backup remains, an older one takes that role.
//
// If every file of the deleted backup has been read, so has every file of its successor by then.
// The newest backup that was read whole therefore stays, unless it is named.
type successors struct {
	series  Series
	kept    []string       // oldest first
	checked map[Part]error // the parts that were read so far
}

// checkSuccessors fails unless each of the deleted backups has a successor among the other names.
func (s Series) checkSuccessors(names, deleted []string) error {
	x := &successors{series: s, kept: without(names, deleted), checked: map[Part]error{}}
	older := 0
	for _, name := range names {
		if !slices.Contains(deleted, name) {
			older++
			continue
		}
		candidates := x.kept[older:]
		if len(candidates) == 0 {
			candidates = x.kept[older-1:]
		}
		if err := x.findFor(name, candidates); err != nil {
			return err
		}
	}
	return nil
}

func (x *successors) findFor(deleted string, candidates []string) (refusal error) {
	shared := map[Part]bool{}
	if index, err := x.series.Index(deleted); err == nil { // otherwise it shares nothing
		for _, p := range index.Parts() {
			shared[p] = true
		}
	}
	for _, name := range candidates {
		err := x.checkExcept(name, shared)
		if err == nil || StoreFailed(err) {
			return err
		}
		refusal = cmp.Or(refusal, refusePrune(name, err))
	}
	return refusal
}

func (x *successors) checkExcept(name string, shared map[Part]bool) error {
	index, err := x.series.Index(name)
	if err != nil {
		return err
	}
	for _, p := range index.Parts() {
		if shared[p] {
			continue
		}
		if _, ok := x.checked[p]; !ok {
			x.checked[p] = x.series.Check(p)
		}
		if err := x.checked[p]; err != nil {
			return err
		}
	}
	return nil
}

func refusePrune(name string, cause error) error {
	if !damage.ProvesLoss(cause) {
		return advice.Refuse("repeat the command when this user and this build can read the file, delete the file if it is lost, or name the backup to delete it", "nothing was deleted, because backup %s cannot be checked: %w", name, cause)
	}
	return advice.Refuse("copy the file back, or delete the backups that `tagma backup ls --check` shows as damaged with --damaged", "nothing was deleted, because backup %s is damaged: %w", name, cause)
}
