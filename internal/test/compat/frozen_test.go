package compat

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
)

// TestProtocol4Fixtures opens what a build from shortly before v0.4 wrote.
func TestProtocol4Fixtures(t *testing.T) {
	t.Parallel()
	for _, f := range []Fixture{Protocol4Clean, Protocol4Killed} {
		t.Run(string(f), func(t *testing.T) {
			testenv.FullTier(t)
			t.Run("state", func(t *testing.T) {
				c, s := startApart(t, f, 4)
				root := openBank(t, c.Dir).Keyspaces()[0]
				c.awaitLocks("audit waits for "+root, root+" waits for audit")
				// It cancels itself once the fixture is ten minutes old.
				if r := s.Restore; r == nil || r.Target != "copy" || r.Phase != directory.RestoreUploading && r.Phase != directory.RestoreCancelled {
					t.Errorf("want a restore that stopped during its upload, got %+v", r)
				}
			})
			t.Run("finishes", func(t *testing.T) {
				c := startUnfinished(t, f)
				checkProtocol4Contents(t, c)
				finishWork(t, c)
			})
		})
	}
	t.Run("series", func(t *testing.T) {
		testenv.FullTier(t)
		checkSeries(t, Protocol4Clean, "series")
	})
	t.Run("encrypted", func(t *testing.T) {
		testenv.FullTier(t)
		checkSeries(t, Protocol4Clean, "encrypted", "--identity", "identity")
		c := restoreOnOneNode(t, Unpack(t, Protocol4Clean), "encrypted-backup", "--identity", "identity")
		checkProtocol4Contents(t, operate(t, c))
	})
	t.Run("backup", func(t *testing.T) {
		dir := Unpack(t, Protocol4Clean)
		c := restoreOnOneNode(t, dir, filepath.Join(dir, "backup"))
		checkProtocol4Contents(t, operate(t, c))
		checkBlobs(t, c.Dir, "archive")
	})
	t.Run("receipt", func(t *testing.T) {
		out := output(t, Unpack(t, Protocol4Clean), testcluster.Tagma(t), "receipt", "verify", "receipt.json", "--genesis", "client/genesis.json")
		if !strings.Contains(out, "job200") || strings.Contains(out, "job199") {
			t.Errorf("the receipt proves:\n%s", out)
		}
	})
}

// checkProtocol4Contents checks what is stored in rows that version 4 adds.
func checkProtocol4Contents(t *testing.T, c *operated) {
	queue, head := connect(t, c.Dir, "queue"), kv.Range{Interval: everything, Limit: 1, NoCount: true}
	equal(t, pairs(t, queue, head), "job200=waiting")
	ask[kv.PutReply](t, queue, kv.Put{Key: []byte("job150"), Value: []byte("again")})
	equal(t, pairs(t, queue, head), "job150=again")

	vault := connect(t, c.Dir, "vault")
	refused(t, vault, head, kv.CodeNoUser)
	_, err := vault.Login(t.Context(), "root", "root-password")
	check(t, err)
	equal(t, pairs(t, vault.As("root"), head), "pin=1234")

	s, err := c.conn.Directory(t.Context())
	check(t, err)
	if p := s.Policy; len(p.Quotas) != 1 || p.Quotas[0] != (directory.Quota{Pattern: "queue", Bytes: 1 << 30}) || p.Logins.TTLMillis != 3_600_000 {
		t.Errorf("the policy has %+v", p.PolicyExtension)
	}
}
