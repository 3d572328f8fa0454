package multihost

import (
	"errors"
	"reflect"
	"testing"

	"github.com/tagma-db/tagma/internal/state/storage"
)

// A condemned group never flushes again, so its records must survive a corrupt log in memory.
func TestCondemnedGroupIsCarriedFromMemory(t *testing.T) {
	corrupt := func(func([]byte) error) error { return storage.ErrCorrupt }
	r := runningRig(t, 0, 0, 5, 6, 7)
	r.condemnGroupOne()
	r.settle()
	recordsIn := func(log [][]byte) [][]byte {
		groups, err := ReadLog(History{Records: log}.Replay)
		r.must(err)
		return groups[1].Records
	}
	want := recordsIn(r.log)
	exported, err := r.FencedRecords(1, History{Records: r.log}.Replay)
	r.must(err)
	r.expect(len(want) > 0 && reflect.DeepEqual(exported, want), "the export has %d of %d records", len(exported), len(want))
	for restarts := range 2 {
		r.log, err = r.Carry(corrupt)
		r.must(err)
		r.expect(reflect.DeepEqual(recordsIn(r.log), want), "after %d restarts, the new log lacks records of the condemned group", restarts)
		r.restart(r.certify())
	}
}

// The log is corrupt before the group is condemned, so its records can never be read back.
func TestCondemnedGroupOutlivesACorruptLog(t *testing.T) {
	corrupt := func(func([]byte) error) error { return storage.ErrCorrupt }
	r := runningRig(t, 0, 0, 5, 6, 7)
	r.condemnGroupOne()
	r.settle()
	records, err := r.Carry(corrupt)
	r.expect(records == nil && errors.Is(err, storage.ErrCorrupt), "the first Carry returns %d records and %v", len(records), err)

	r.log, err = r.Carry(corrupt)
	r.must(err)
	r.restart(r.certify())
	exported, err := r.FencedRecords(1, corrupt)
	r.expect(err == nil && len(exported) > 0, "D4: the export has %d records: %v", len(exported), err)
}
