package series

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"io/fs"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/base/codec"
)

// The prefix of the ledger and the succession is hidden, so releases that keep neither do not see it.
const (
	recordsDir   = ".checks"
	ledgerFile   = "ledger"
	ledgerObject = recordsDir + "/" + ledgerFile
	ledgerMagic  = "tagma backup ledger 1\n"

	maxLedgerParts = 1 << 20
	maxLedgerBytes = 160 * maxLedgerParts
)

// ledger says which parts have been read, and which of them were corrupt. It is only a hint: the
// next backup reads all of a part that it lacks, and a part counts as damaged only while reading it fails.
type ledger map[Part]reading

// reading is what the ledger has of one part.
type reading struct {
	age  int    // backups since all of it was read, modulo ScrubPeriod
	sums []byte // of its slices, in order; empty if it is suspect
}

// suspect reports whether the last attempt to read a part has failed.
func (l ledger) suspect(p Part) bool {
	r, ok := l[p]
	return ok && len(r.sums) == 0
}

// blame makes the parts suspect whose reading an error reports, and returns whether that is news.
func (l ledger) blame(err error) (news bool) {
	for _, cause := range causes(err) {
		if file, ok := cause.(*FileError); ok && file.part != nil && !l.suspect(*file.part) {
			l[*file.part], news = reading{}, true
		}
	}
	return news
}

// causes returns the FileErrors within an error.
func causes(err error) (files []error) {
	switch e := err.(type) {
	case *FileError:
		return []error{e}
	case interface{ Unwrap() error }:
		return causes(e.Unwrap())
	case interface{ Unwrap() []error }:
		for _, inner := range e.Unwrap() {
			files = append(files, causes(inner)...)
		}
	}
	return files
}

// ledgerRows is a ledger as it is stored, ascending by digest.
type ledgerRows []ledgerRow

type ledgerRow struct {
	Part
	reading
}

// Code implements codec.Value.
func (rows *ledgerRows) Code(c *codec.Coder) {
	codec.List(c, rows, maxLedgerParts, func(r *ledgerRow, c *codec.Coder) {
		r.code(c)
		codec.Numbers(c, &r.age)
		c.Bytes(&r.sums, ScrubPeriod*sliceSumBytes)
		c.Require(r.age >= 0 && r.age < ScrubPeriod && (len(r.sums) == 0 || int64(len(r.sums)) == r.slices()*sliceSumBytes))
	})
}

func compareParts(a, b Part) int {
	return cmp.Or(bytes.Compare(a.Digest[:], b.Digest[:]), cmp.Compare(a.Size, b.Size))
}

func (l ledger) encode() []byte {
	var rows ledgerRows
	for _, p := range slices.SortedFunc(maps.Keys(l), compareParts)[:min(len(l), maxLedgerParts)] {
		rows = append(rows, ledgerRow{p, l[p]})
	}
	raw := codec.Append([]byte(ledgerMagic), &rows)
	sum := sha256.Sum256(raw)
	return append(raw, sum[:]...)
}

// decodeLedger takes an intact file of another format for an empty ledger.
func decodeLedger(raw []byte) (ledger, error) {
	content, err := withoutChecksum(raw)
	if err != nil {
		return nil, err
	}
	l := ledger{}
	var rows ledgerRows
	if body, ok := bytes.CutPrefix(content, []byte(ledgerMagic)); ok && codec.Decode(body, &rows) == nil {
		for _, r := range rows {
			l[r.Part] = r.reading
		}
	}
	return l, nil
}

// ledger reads the series' ledger. It is empty if there is none, and after an error.
func (s Series) ledger() (l ledger, err error) {
	for range 2 { // a backup may replace the file between the requests for its size and its content
		var raw []byte
		if raw, err = readAll(s.openBounded(ledgerObject, maxLedgerBytes)); errors.Is(err, fs.ErrNotExist) {
			return ledger{}, nil
		} else if err != nil {
			continue
		}
		if l, err = decodeLedger(raw); err == nil {
			return l, nil
		}
	}
	return ledger{}, s.fileError(ledgerObject, err)
}

func (w *Writer) saveLedger(l ledger) error {
	staged, err := w.locked.Stage(writeAll(l.encode()))
	if err != nil {
		return err
	}
	return w.locked.Publish(recordsDir, map[string]Staged{ledgerFile: staged})
}

// KnownDamage returns a check that is Present, and also reads a part that was found corrupt before.
// After an error about the ledger, the check is only Present. A part that the store withholds passes.
func (s Series) KnownDamage() (check func(Part) error, _ error) {
	l, err := s.ledger()
	return func(p Part) error {
		err := s.Present(p)
		if err == nil && l.suspect(p) {
			err = s.Check(p)
		}
		if Withheld(err) {
			return nil
		}
		return err
	}, err
}

// NoteDamage records the parts that an error of Check names, so that the next backup reports them and
// does without them, and no prune deletes anything meanwhile. It takes the lock only if that is news.
func (s Series) NoteDamage(damage error) error {
	if len(causes(damage)) == 0 {
		return nil
	}
	if l, err := s.ledger(); StoreFailed(err) {
		return err
	} else if err != nil || !l.blame(damage) { // without a ledger, the next backup reads everything
		return nil
	}
	w, err := s.Lock()
	if err != nil {
		return err
	}
	return errors.Join(w.noteDamage(damage), w.Close())
}

func (w *Writer) noteDamage(damage error) error {
	if len(causes(damage)) == 0 {
		return nil
	}
	l, err := w.ledger()
	if err != nil || !l.blame(damage) {
		return err
	}
	return w.saveLedger(l)
}
