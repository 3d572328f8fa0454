package exec

import (
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// carelessReader leaves it to the host to notice that a read writes.
type carelessReader struct{ kv.Machine }

func (m carelessReader) Read(rows machine.Rows, call machine.Call) ([]byte, uint64, bool) {
	return m.Execute(rows, call), 0, true
}

func TestOperationsOfReadOnlyKeys(t *testing.T) {
	login, put := kv.Access{Do: kv.Login, User: "u"}, kv.Put{Key: []byte("k")}
	for _, c := range []struct {
		m    machine.Machine
		op   kv.Op
		want bool
	}{
		{kv.Machine{}, kv.As{User: "u", Op: kv.ShareLogin{}}, true},
		{kv.Machine{}, kv.TokenLogin{}, true},
		{kv.Machine{}, kv.Access{Do: kv.Logout, User: "u"}, true},
		{kv.Machine{}, kv.Access{Do: kv.UserAdd, User: "u"}, false},
		{kv.Machine{}, kv.As{User: "u", Op: put}, false},
		{carelessReader{}, put, false},
	} {
		q := message.NewRequest(&message.Config{}, directorytest.Signer(1), message.Request{Keyspace: tenant, Number: 1}, [][]byte{c.op.Encode(), login.Encode()})
		if got := onlyReads(c.m, machine.Call{Protocol: 2}, q); got != c.want {
			t.Errorf("%T, %+v: allowed is %v", c.m, c.op, got)
		}
	}
}

func TestReadOnlyKeyCannotWriteInOrder(t *testing.T) {
	const reader = 3
	x := &table{solo: newSolo(t, kv.Machine{}), numbers: map[string]uint64{}}
	x.Founding.Policy.Put(directory.Client{Key: directorytest.Signer(reader).Public()})
	if r := x.ask(x.next(left, reader, get("k").Encode())); r.Status != message.Done {
		t.Errorf("its read gets %v", r.Status)
	}
	if r := x.ask(x.next(left, reader, puts("k", "v").Encode())); r.Status != message.Refused || r.Reason != control.Denied {
		t.Errorf("its write gets %v, for the reason %v", r.Status, r.Reason)
	}
	x.requireValue(left, "k", "")
}
