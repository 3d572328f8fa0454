package kv_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/state/loss"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// withoutCreatedRow returns a mended keyspace that has lost the version row of k1, which was put with only the right create.
func withoutCreatedRow(value string) (mendRows, loss.Mended) {
	whole, create := newMendRows(), mendCall(putText("k1", value), 1)
	create.Grants = machine.Grants{Limited: true, All: machine.RightCreate}
	kv.Machine{}.Execute(whole, create)
	return whole.without(nil, 2, func(row []byte) bool { return bytes.HasPrefix(row, []byte("\x02k1\x00")) })
}

// A long value survives the loss of its version row, but the writer does not.
func TestRecoveryRepeatsNoRefusedChangeOfACreatedEntry(t *testing.T) {
	long := strings.Repeat("v", 1000)
	for value, want := range map[string]string{"short": "", long: long} {
		for _, op := range []kv.Op{putText("k1", "forged"), deleteKey("k1"), kv.DeleteRange{Interval: everything}} {
			rest, m := withoutCreatedRow(value)
			call := mendCall(op, 3)
			call.Permanent = true
			m.Repeat(rest, call, func() []byte { return kv.Machine{}.Execute(rest, call) })
			listed := listsKey(m.Finish(rest), "k1")
			if got := string(rest.pairs(4)["k1"].Value); got != want || !listed {
				t.Errorf("after a %T, an entry of %d bytes is %.10q; listed: %t", op, len(value), got, listed)
			}
		}
	}
}

// Nothing can refuse a commit, so it does not depend on what is lost.
func TestRecoveryCommitsAPartInAPermanentKeyspace(t *testing.T) {
	rest, m := withoutCreatedRow("short")
	call := mendCall(kv.Txn{Then: []kv.Op{putText("k1", "new"), putText("k2", "new")}}, 3)
	writer := append([]byte{0x80 | byte(kv.CauseClient)}, make([]byte, len(kv.WriterKey{})+8)...)
	call.Op, call.Permanent = append(writer, call.Op...), true
	certain := m.Repeat(rest, call, func() []byte {
		kv.Machine{}.CommitPart(rest, call, 0)
		return nil
	})
	if pairs := rest.pairs(4); !certain || len(pairs) != 2 {
		t.Errorf("the keyspace has %v; certain: %t", pairs, certain)
	}
}
