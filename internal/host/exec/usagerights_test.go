package exec

import (
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/kv"
)

func TestUsageIsToldOnlyToThoseWhoMayRead(t *testing.T) {
	x := &table{solo: newSolo(t, kv.Machine{}), numbers: map[string]uint64{}}
	confined := directorytest.Signer(3).Public()
	x.Founding.Policy.Put(directory.Client{Key: confined, Keyspaces: []string{"own"}})
	for keyspace, want := range map[string]bool{"own": true, "secret": false} {
		x.expect(kv.CodeOK, []byte(keyspace), kv.Put{Key: []byte("k")})
		x.BeginRound()
		if report, answered := x.Usage(confined, []byte(keyspace)); answered != want || (report.Bytes > 0) != want {
			t.Errorf("keyspace %s: answered %t with %+v", keyspace, answered, report)
		}
	}
}
