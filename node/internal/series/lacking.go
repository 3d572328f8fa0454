package series

import (
	"crypto/sha256"
	"slices"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/damage"
)

// An index has a mark, which is the start of a name's SHA-256, for each keyspace or table that its
// backup lacks. One with maxMarks may lack others too.
const (
	markBytes = 16
	maxMarks  = 256 // they fill a codec.Spare

	// hiddenMarks replaces the marks in the outline of an encrypted index.
	hiddenMarks = "?"
)

// SetLacking records the keyspaces and tables whose restore was unfinished.
func (x *Index) SetLacking(names []string) {
	x.lacking = ""
	for _, name := range names[:min(len(names), maxMarks)] {
		sum := sha256.Sum256([]byte(name))
		x.lacking += codec.Spare(sum[:markBytes])
	}
}

// Incomplete reports whether the backup lacks a keyspace or a table.
func (x *Index) Incomplete() bool { return x.lacking != "" }

// marks returns those of the index. The empty one stands for all that did not fit.
func (x *Index) marks() (marks []string) {
	if x.lacking == hiddenMarks {
		return []string{""}
	}
	for mark := range slices.Chunk([]byte(x.lacking), markBytes) {
		marks = append(marks, string(mark))
	}
	if len(marks) == maxMarks {
		marks = append(marks, "")
	}
	return marks
}

// has reports whether the backup is known not to lack what a mark stands for.
func (x *Index) has(mark string) bool {
	marks := x.marks()
	return len(marks) == 0 || mark != "" && !slices.Contains(marks, mark) && !slices.Contains(marks, "")
}

// lastCopies returns, for everything that the newest of some backups lacks, the last intact one
// that has it. The restore has deleted its target, so no other copy may be left.
func (s Series) lastCopies(backups survey) (needed []string) {
	var missing []string
	for i, b := range slices.Backward(backups) {
		switch name, x := b.name, b.index; {
		case i == len(backups)-1:
			missing = x.marks()
		case x.lacking == hiddenMarks: // it may have any of them
			needed = append(needed, name)
		case slices.ContainsFunc(missing, x.has):
			if err := s.firstDamage(x); err == nil {
				needed, missing = append(needed, name), slices.DeleteFunc(missing, x.has)
			} else if !damage.ProvesLoss(err) { // it may be intact, as in an archive class
				needed = append(needed, name)
			}
		}
		if len(missing) == 0 {
			break
		}
	}
	return needed
}

func (s Series) firstDamage(x *Index) error {
	for _, p := range x.Parts() {
		if err := s.Check(p); err != nil {
			return err
		}
	}
	return nil
}
