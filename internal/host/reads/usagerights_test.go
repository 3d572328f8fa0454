package reads

import (
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/test/exectest"
	"github.com/tagma-db/tagma/kv"
)

func TestUsageIsToldOnlyToThoseWhoMayRead(t *testing.T) {
	x := serve(exectest.New(t, kv.Machine{}))
	confined := directorytest.Signer(3).Public()
	x.Founding.Policy.Put(directory.Client{Key: confined, Keyspaces: []string{"own"}})
	for keyspace, want := range map[string]bool{"own": true, "secret": false} {
		x.Expect(kv.CodeOK, []byte(keyspace), kv.Put{Key: []byte("k")})
		x.BeginRound()
		if report, answered := x.Usage(confined, []byte(keyspace)); answered != want || (report.Bytes > 0) != want {
			t.Errorf("keyspace %s: answered %t with %+v", keyspace, answered, report)
		}
	}
}
