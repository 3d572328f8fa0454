package restore

import (
	"errors"
	"testing"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

func TestConfirmationPutsEachAdviceAfterItsReason(t *testing.T) {
	x := &keyspaceRestore{
		KeyspaceRestore: KeyspaceRestore{Keyspace: "sales", Table: "invoices", RestoreAccess: true},
		command:         &directory.RestoreKeyspaces{Taken: "1970-01-01T00:00:00Z"},
		result:          RestoredKeyspace{Backup: "monday", Rights: `user "ann"`, LaterBackup: 60_000, Uncompared: errors.New("the disk is full")},
	}
	const want = `this restores backup monday of 1970-01-01T00:00:00Z, and with it user "ann". To keep the present users and roles instead, leave out --restore-access. ` +
		`The cluster has recorded a later backup, of 1970-01-01T00:01:00Z. ` +
		`The backup may equal the present data: the two were not compared, because the disk is full. ` +
		`The table "invoices" of keyspace "sales" has data, which the restore deletes for good with all its history once all rows of the backup have arrived`
	if cause, next := advice.Split(x.askToConfirm(wire.Digest{})); cause != want || next != "choose another name with --as, or add --yes" {
		t.Errorf("got  %s; %s\nwant %s", cause, next, want)
	}
}

func TestTargetIsNamedAsTheUserDoes(t *testing.T) {
	for want, r := range map[string]KeyspaceRestore{
		`keyspace "sales"`:                 {Keyspace: "sales"},
		`keyspace "copy"`:                  {Keyspace: "sales", As: "copy"},
		`table "copy" of keyspace "sales"`: {Keyspace: "sales", Table: "invoices", As: "copy"},
	} {
		if got := r.targetName(); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
