package files

import (
	"bytes"
	"encoding/hex"
	"errors"
	"os"
	"path/filepath"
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
	if got, err := ReadRecords(id, dir); err != nil || len(got) != 2 {
		t.Errorf("an operator's directory gives %d records, want both", len(got))
	}
	if got, err := ReadRecords(id, "", dir); err != nil || len(got) != 1 || got[0].Genesis.ID() != id {
		t.Errorf("a node's directory gives %d records, want only that of its cluster", len(got))
	}
}

func TestDamagedRecordDoesNotCountAsNone(t *testing.T) {
	own, dir := newRecord(t, 0), t.TempDir()
	id := own.Genesis.ID()
	for _, name := range []string{GenesisFile, DirectoryFile} {
		for kind, damage := range map[string]func([]byte) []byte{
			"empty":     func([]byte) []byte { return nil },
			"truncated": func(raw []byte) []byte { return raw[:len(raw)/2] },
			"edited":    func(raw []byte) []byte { return bytes.Replace(raw, []byte("operator"), []byte("operater"), 1) },
		} {
			must(t, Records{own}.Write(dir))
			path := filepath.Join(PredecessorDir(dir, id), name)
			raw, err := os.ReadFile(path)
			must(t, errors.Join(err, os.WriteFile(path, damage(raw), 0o600)))
			if _, err := ReadRecords(id, dir); err == nil {
				t.Errorf("an operator's %s file %s is ignored", kind, name)
			}
			_, err = ReadRecords(id, "", dir) // a faulty node has no veto
			must(t, err)
		}
	}
}

func TestRecordAfterARestoreMustVerifyUnderSomeGenesis(t *testing.T) {
	own, dir := newRecord(t, 0), t.TempDir()
	next := restored(t, own.Genesis, 1, false, 101)
	must(t, errors.Join(WriteFile(filepath.Join(dir, GenesisFile), own.Genesis.Encode(), 0o644), WriteDirectory(dir, own.Export())))
	must(t, Succeed(dir, own.Genesis, Lineage{next, own.Genesis}))
	if got, err := ReadRecords(next.ID(), dir); err != nil || len(got) != 1 || got[0].Genesis.ID() != own.Genesis.ID() {
		t.Errorf("the file of the previous cluster gives %d records and %v, want that cluster's", len(got), err)
	}
	must(t, WriteDirectory(dir, newRecord(t, 10).Export()))
	if _, err := ReadRecords(next.ID(), dir); err == nil {
		t.Error("a file that no known cluster has certified counts as no record")
	}
}
