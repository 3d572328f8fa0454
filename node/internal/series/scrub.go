package series

// A backup builds on files that it does not download, and older backups are not used until the day
// of a restore. So that corruption is found in time, every backup scrubs the series:
//
//  1. A part is read in full when it has been written, or when the ledger does not know it. If it matches
//     its digest, the ledger gets a checksum for each of its slices, of which there are up to ScrubPeriod.
//  2. Each later backup reads at most one slice of each part, so that each is read once in ScrubPeriod backups.
//  3. If a slice differs, the part is read in full. If it is corrupt, the ledger marks it as suspect.
//  4. A suspect part is read in full by every backup, until it is repaired or no backup needs it.
//
// A file that the store withholds, such as an archived one, is suspect too, so no backup builds on it.
// It causes a warning, and does not count as damage.
//
// For example, a part of 240 MB has 24 slices of 10 MB, and each backup reads one. A part of 100 KB has one
// slice, which every 24th backup reads. A running hash of the part would need no checksums, but would
// find a bit that flips just behind it only after two periods.

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"slices"
	"sync"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/jobs"
)

const (
	// ScrubPeriod is the number of backups that together read every byte of a series.
	ScrubPeriod = 24

	minSliceBytes = 256 << 10 // so that a request is worth its latency
	sliceSumBytes = crc32.Size
	parallelReads = 8
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func (p Part) sliceBytes() int64 { return max(p.Size/ScrubPeriod+1, minSliceBytes) }

// slices returns their number, which is 1 to ScrubPeriod.
func (p Part) slices() int64 { return max(p.Size-1, 0)/p.sliceBytes() + 1 }

func sliceSum(slice io.Reader) ([]byte, error) {
	sum := crc32.New(castagnoli)
	_, err := io.Copy(sum, slice)
	return sum.Sum(nil), err
}

// readWhole is Check, and also returns the part's entry for the ledger.
func (s Series) readWhole(p Part) (r reading, _ error) {
	err := s.checkWith(p, func(f io.Reader) error {
		for range p.slices() {
			sum, err := sliceSum(io.LimitReader(f, p.sliceBytes()))
			if err != nil {
				return err
			}
			r.sums = append(r.sums, sum...)
		}
		return nil
	})
	if err != nil {
		return reading{}, err
	}
	return r, nil
}

// readNext reads what is due of a part, and returns its new entry.
func (s Series) readNext(p Part, r reading) (reading, error) {
	if err := s.Present(p); err != nil {
		return reading{}, err
	}
	r.age = (r.age + 1) % ScrubPeriod
	due := int64(ScrubPeriod-r.age) % ScrubPeriod // the first slice is the last, so a small part waits for a whole period
	if len(r.sums) > 0 && (due >= p.slices() || s.sliceMatches(p, due, r.sums)) {
		return r, nil
	}
	return s.readWhole(p)
}

func (s Series) sliceMatches(p Part, slice int64, sums []byte) bool {
	from := slice * p.sliceBytes()
	f, err := s.store.Open(s.object(p), from, from+min(p.sliceBytes(), p.Size-from))
	if err != nil {
		return false
	}
	sum, err := sliceSum(f)
	return cmp.Or(err, f.Close()) == nil && bytes.HasPrefix(sums[slice*sliceSumBytes:], sum)
}

// Scrub is the check of a series that belongs to one backup. It is safe for concurrent use.
type Scrub struct {
	mu      sync.Mutex
	ledger  ledger
	damaged map[Part]error
	damage  map[string]error // by their text, with the withheld files
	unsaved error            // why the ledger was not replaced
}

// Scrub reads every index and the slices that are due. The next Commit stores the result.
// Damage is no error, but is in the result.
func (w *Writer) Scrub(ctx context.Context) (*Scrub, error) {
	x := &Scrub{ledger: ledger{}, damaged: map[Part]error{}, damage: map[string]error{}}
	before, err := w.ledger()
	if err := x.Note(err); err != nil {
		return nil, err
	}
	parts, genesis, err := x.readIndexes(ctx, w.Series)
	if err != nil {
		return nil, err
	}
	if !w.encrypted { // Put reads it anyway, and would replace a corrupt one without a word
		delete(before, genesis)
	}
	err = jobs.Limited(ctx, parallelReads, len(parts), func(_ context.Context, i int) error {
		r, err := w.readNext(parts[i], before[parts[i]])
		x.set(parts[i], r, err)
		return x.Note(err)
	})
	if err != nil {
		return nil, err
	}
	w.scrub = x
	return x, nil
}

// readIndexes returns the parts that some backup needs, and the genesis of the newest.
func (x *Scrub) readIndexes(ctx context.Context, s Series) (_ []Part, genesis Part, _ error) {
	names, err := s.Names()
	if err != nil {
		return nil, genesis, err
	}
	needed := map[Part]bool{}
	err = jobs.Limited(ctx, parallelReads, len(names), func(_ context.Context, i int) error {
		index, err := s.Index(names[i])
		if err != nil {
			return x.Note(err)
		}
		x.mu.Lock()
		defer x.mu.Unlock()
		for _, p := range index.Parts() {
			needed[p] = true
		}
		if i == len(names)-1 {
			genesis = index.Genesis
		}
		return nil
	})
	return slices.Collect(maps.Keys(needed)), genesis, err
}

func (x *Scrub) set(p Part, r reading, damage error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.ledger[p], x.damaged[p] = r, damage
}

// Note adds damage that the backup has met, which may be nil. It returns a failure of the whole store.
func (x *Scrub) Note(err error) error {
	if err == nil || StoreFailed(err) {
		return err
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.ledger.blame(err)
	files := causes(err)
	if files == nil {
		files = []error{err}
	}
	for _, file := range files {
		x.damage[file.Error()] = file
	}
	return nil
}

// Check returns what the scrub has found wrong with a part. A backup must not build on such a part.
func (x *Scrub) Check(p Part) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.damaged[p]
}

// Damage returns an error for each damaged file, in a fixed order, or nil.
func (x *Scrub) Damage() (damage []error) {
	for _, err := range x.findings() {
		if !Withheld(err) {
			damage = append(damage, err)
		}
	}
	return damage
}

// Unchecked returns what has kept the scrub from checking the series, and is no damage.
func (x *Scrub) Unchecked() (reasons []error) {
	for _, err := range x.findings() {
		if Withheld(err) {
			reasons = append(reasons, fmt.Errorf("%w, so it was not checked, and the new backup does not depend on it", err))
		}
	}
	if x.unsaved != nil {
		reasons = append(reasons, x.unsaved)
	}
	return reasons
}

func (x *Scrub) findings() (damage []error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, text := range slices.Sorted(maps.Keys(x.damage)) {
		damage = append(damage, x.damage[text])
	}
	return damage
}

// SaveDamage records what the Scrub has found, after a backup that has failed.
func (w *Writer) SaveDamage() error { return w.noteDamage(errors.Join(w.scrub.Damage()...)) }

// saveScrub stores the ledger after a complete backup. A failure must not cost that backup. It only
// makes the next one read the same slices again.
func (w *Writer) saveScrub() {
	if w.scrub == nil {
		return
	}
	if err := w.saveLedger(w.scrub.ledger); err != nil {
		cause, _ := advice.Split(err)
		w.scrub.unsaved = advice.Wrap(err, "allow backups to overwrite it, or schedule `tagma backup ls --check`",
			"%s was not replaced, so the check of the series does not advance (%s)", w.Path(ledgerObject), cause)
	}
}

// readBack reads the parts that a backup has published.
func (w *Writer) readBack(parts []Part) error {
	err := jobs.Limited(context.Background(), parallelReads, len(parts), func(_ context.Context, i int) error { // the store ends its reads
		r, err := w.readWhole(parts[i])
		if err == nil && w.scrub != nil {
			w.scrub.set(parts[i], r, nil)
		}
		return err
	})
	if err != nil { // a prune that has taken the lock may have deleted the part
		return cmp.Or(w.locked.Confirm(), explainReadBack(err))
	}
	return nil
}
