package transparency_test

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"strings"
	"testing"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/tagma-db/tagma/examples/transparency"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/service"
	"github.com/tagma-db/tagma/service/servicetest"
	"github.com/tagma-db/tagma/sim"
)

var logService = transparency.New()

func execute(rows machine.Rows, op []byte) []byte {
	return logService.Execute(rows, machine.Call{Op: op, MachineVersion: 1})
}

func logOf(records ...string) machine.Rows {
	rows := servicetest.NewRows()
	for _, text := range records {
		execute(rows, transparency.Append.Encode(text))
	}
	return rows
}

// provable requires that tlog accepts the proof of the last record.
func provable(rows machine.Rows) error {
	tree, err := transparency.Head.Decode(execute(rows, transparency.Head.Encode(struct{}{})))
	if err != nil || tree.N < 2 {
		return err
	}
	last := transparency.ProofRequest{Size: tree.N, Of: tree.N - 1}
	text, errText := transparency.Get.Decode(execute(rows, transparency.Get.Encode(last.Of)))
	proof, errProof := transparency.ProveRecord.Decode(execute(rows, transparency.ProveRecord.Encode(last)))
	return errors.Join(errText, errProof, tlog.CheckRecord(proof, tree.N, tree.Hash, last.Of, tlog.RecordHash([]byte(text))))
}

func TestUnderFaults(t *testing.T) {
	sim.CheckWith(t, sim.CheckOptions{
		Machine:   func() machine.Machine { return transparency.New() },
		Invariant: provable,
		Runs:      cmp.Or(map[string]int{"full": 8, "long": 32}[os.Getenv("TIER")], 2), // seeds
		Operation: func(c *sim.Chooser, _ sim.Exchange) []byte {
			switch r := (transparency.ProofRequest{Size: int64(c.Choose(20)), Of: int64(c.Choose(20)) - 1}); c.Choose(5) {
			case 0:
				return transparency.ProveRecord.Encode(r)
			case 1:
				return transparency.ProveTree.Encode(r)
			}
			return transparency.Append.Encode(fmt.Sprint("record ", c.Choose(100)))
		},
	})
}

func TestRefusals(t *testing.T) {
	rows := logOf("a", "b", "c")
	for _, r := range []transparency.ProofRequest{{Size: 4, Of: 1}, {Size: 3, Of: 4}, {Size: 3, Of: -1}, {Size: -1, Of: -2}, {Size: 1 << 62, Of: 1}} {
		_, record := transparency.ProveRecord.Decode(execute(rows, transparency.ProveRecord.Encode(r)))
		_, tree := transparency.ProveTree.Decode(execute(rows, transparency.ProveTree.Encode(r)))
		if !errors.Is(record, transparency.ErrOutOfRange) || !errors.Is(tree, transparency.ErrOutOfRange) {
			t.Errorf("%+v: %v and %v", r, record, tree)
		}
	}
	for length, want := range map[int]error{0: transparency.ErrRecordSize, transparency.MaxRecordBytes: nil, transparency.MaxRecordBytes + 1: transparency.ErrRecordSize} {
		if _, err := transparency.Append.Decode(execute(rows, transparency.Append.Encode(strings.Repeat("x", length)))); !errors.Is(err, want) {
			t.Errorf("a record of %d bytes: %v, want %v", length, err, want)
		}
	}
}

func contents(rows machine.Rows) map[string]string {
	all := map[string]string{}
	rows.Scan(nil, nil, func(key, value []byte) bool { all[string(key)] = string(value); return true })
	return all
}

// These are parts of an operation and of an answer; see docs/adr/0028-service-formats.md.
const (
	callOnce, settle = 3, 5
	operationID      = "\x00\x01" + "owner 01" + "number 1" + "\x00\x00\x00\x00\x00\x00\x10\x00"
	succeeded        = 0
)

// An arbitrary operation meets a log of three records.
func FuzzOperation(f *testing.F) {
	some := transparency.ProofRequest{Size: 3, Of: 1}
	for _, op := range [][]byte{transparency.Append.Encode("d"), transparency.Append.Encode("a"), transparency.Append.Encode(""), transparency.Get.Encode(2),
		transparency.Head.Encode(struct{}{}), transparency.ProveRecord.Encode(some), transparency.ProveTree.Encode(some)} {
		f.Add(op)
		f.Add(append(append([]byte{callOnce}, operationID...), op[1:]...))
	}
	f.Fuzz(func(t *testing.T, op []byte) {
		rows := logOf("a", "b", "c")
		before := contents(rows)
		answer := execute(rows, op)
		if _, err := transparency.Get.Decode(answer); errors.Is(err, service.ErrFailed) {
			t.Fatal("a handler has failed")
		}
		settles := len(op) > 0 && op[0] == settle // it is no call, and records that an earlier one must not run
		if answer[0] != succeeded && !settles && !maps.Equal(before, contents(rows)) {
			t.Fatalf("the answer is %q, but the rows have changed", answer)
		}
		check(t, provable(rows))
	})
}
