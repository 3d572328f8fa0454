package files

import (
	"encoding/hex"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// newRecord founds a cluster whose nodes have the keys from a number on, as anybody can.
func newRecord(t *testing.T, firstKey int) Record {
	g := testGenesis(4)
	g.Protocol, g.Operators = protocol.Newest, []string{publicHex(101)}
	for i := range g.Nodes {
		key := directorytest.Signer(firstKey + i).Public()
		g.Nodes[i].Key = hex.EncodeToString(key[:])
	}
	f, err := Founding(g)
	must(t, err)
	known, err := FirstDirectory(g, nil)
	must(t, err)
	d := directory.Edit(directory.Memory{}, 1)
	d.Found(f, f.FirstEpoch(), nil)
	stamp, rows := d.Commit()
	must(t, known.Apply(&directory.Update{Rows: rows, Certificate: directorytest.NewGroup(g.ID(), firstKey).Certify(stamp)}))
	return Record{g, known}
}

func TestRecordsOfOtherClustersComeOnlyFromTheOperator(t *testing.T) {
	own, dir := newRecord(t, 0), t.TempDir()
	must(t, Records{own, newRecord(t, 10)}.Write(dir))
	id := own.Genesis.ID()
	if got := ReadRecords(id, dir); len(got) != 2 {
		t.Errorf("an operator's directory gives %d records, want both", len(got))
	}
	if got := ReadRecords(id, "", dir); len(got) != 1 || got[0].Genesis.ID() != id {
		t.Errorf("a node's directory gives %d records, want only that of its cluster", len(got))
	}
}
