package exec

import (
	"slices"
	"strconv"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/machine"
)

// toll is a machine whose operations name their cost. Any other has a result of 1 MiB.
type toll struct{ runs int }

func (m *toll) Execute(rows machine.Rows, call machine.Call) []byte {
	m.runs++
	cost, err := strconv.Atoi(string(call.Op))
	if err != nil {
		return make([]byte, 1<<20)
	}
	machine.Pay(rows, cost)
	return call.Op
}

func TestRequestEndsAfterALongScan(t *testing.T) {
	for version, want := range map[int]int{protocol.V3: 11, protocol.Newest: 1} {
		m := &toll{}
		l := newSolo(t, m)
		l.Founded, l.Founding.Policy = version, directory.FirstPolicy(version)
		l.Founding.Policy.Put(directory.Client{Key: l.client.Public(), Rights: directory.Write})
		l.ask(l.request(0, 1, slices.Repeat([]string{"200000"}, 16)...))
		if m.runs != want {
			t.Errorf("protocol %d: one request ran %d scans, want %d", version, m.runs, want)
		}
	}
}
