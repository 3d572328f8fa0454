package compat

import (
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/kv"
)

func checkProtocol4(c *operated) {
	checkProtocol4Contents(c.t, c)
	finishWork(c)
}

func checkProtocol4Backup(c restoredBackup) {
	checkProtocol4Contents(c.t, c.operated)
	checkBlobs(c.t, c.Dir, "archive")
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
