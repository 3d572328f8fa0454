package series

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// failing returns the series on a disk that refuses one kind of operation on paths with a suffix.
func (f *fixture) failing(kind errorfs.OpKind, suffix string, err error) Series {
	return InDir(errorfs.Wrap(f.FS, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == kind && strings.HasSuffix(op.Path, suffix) {
			return err
		}
		return nil
	})), f.String())
}

// A ledger may call intact parts suspect, or have other checksums for them.
func TestFalseLedgerCostsNoBackup(t *testing.T) {
	for _, lie := range []reading{{}, {ScrubPeriod - 1, make([]byte, sliceSumBytes)}} {
		f := newFixture(t, 10)
		f.mustBackUpSparse()
		x, _ := f.mustBackUpSparse()
		l := ledger{}
		for _, p := range x.Parts() {
			l[p] = lie
		}
		f.rewrite(ledgerObject, func([]byte) []byte { return l.encode() })
		if p := must(prune(f.Series, Retention{Damaged: true})); p.Deleted != nil {
			t.Errorf("with %v, a prune deletes %v", lie, p.Deleted)
		}
		if f.mustBackUpSparse(); f.damage != nil || slices.ContainsFunc(x.Parts(), must(f.ledger()).suspect) {
			t.Errorf("with %v, a backup reports %v, and leaves %v", lie, f.damage, must(f.ledger()))
		}
	}
}

func TestErrorThatMayPassDeletesNoBackup(t *testing.T) {
	for _, errno := range []error{syscall.EIO, syscall.EMFILE, syscall.EACCES} {
		f := newFixture(t, 10)
		f.mustBackUpSparse()
		f.mustBackUpSparse()
		names := must(f.Names())
		_, err := prune(f.failing(errorfs.OpOpen, names[0]+"/"+indexFile, errno), Retention{Damaged: true})
		if !errors.Is(err, errno) || !slices.Equal(f.requireRestorable(f.Series), names) {
			t.Errorf("after %v, %v remain: %v", errno, must(f.Names()), err)
		}
	}
}

// unreplaceable is a store that refuses to write the ledger.
type unreplaceable struct {
	Locked
}

func (u unreplaceable) Publish(prefix string, objects map[string]Staged) error {
	if prefix == recordsDir {
		return ErrInaccessible
	}
	return u.Locked.Publish(prefix, objects)
}

func TestLedgerThatCannotBeReplacedIsReportedAndCostsNoBackup(t *testing.T) {
	f := newFixture(t, 0)
	w := must(f.Create(Recipients{}))
	w.locked = unreplaceable{w.locked}
	scrub := must(w.Scrub(t.Context()))
	must(w.Commit(&Index{Genesis: must(w.Put([]byte("genesis")))}))
	if must(0, w.Close()); len(must(f.Names())) != 1 || scrub.Damage() != nil || !strings.Contains(fmt.Sprint(scrub.Unchecked()), ledgerObject+" was not replaced") {
		t.Errorf("the backups are %v, and the damage is %v", must(f.Names()), scrub.Damage())
	}
}

// A reader takes no lock, so it may learn the size of one ledger and the content of the next.
func TestLedgerThatIsBeingReplacedIsNoDamage(t *testing.T) {
	f := newFixture(t, 10)
	f.mustBackUpSparse()
	reader, replace := f.Series, true
	reader.store = dir{errorfs.Wrap(f.FS, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpOpen && replace {
			replace = false
			f.mustBackUpSparse()
		}
		return nil
	})), f.String()}
	if _, err := reader.KnownDamage(); err != nil || replace {
		t.Errorf("got %v, and the ledger is the same: %t", err, replace)
	}
}

// The lock could make a scheduled backup fail.
func TestOnlyNewDamageTakesTheLock(t *testing.T) {
	f := newFixture(t, 10)
	x, _ := f.mustBackUpSparse()
	p := x.Chains[0].Layers[0].Part
	f.flipByte(p, 30)
	readOnly := f.failing(errorfs.OpLock, "", syscall.EROFS)
	if err := readOnly.NoteDamage(f.Check(p)); !errors.Is(err, syscall.EROFS) {
		t.Errorf("new damage gives %v", err)
	}
	must(0, f.NoteDamage(f.Check(p)))
	if err := readOnly.NoteDamage(f.Check(p)); err != nil {
		t.Errorf("known damage gives %v", err)
	}
}
