package compat

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"embed"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/klauspost/compress/zstd"
)

// Fixture names a directory that a released binary wrote.
type Fixture string

// Fixtures of v0.1. The first four are clusters with the directories node-0 to node-3, client and
// operator. All have the same contents.
const (
	Clean    Fixture = "clean"    // stopped with SIGTERM
	Killed   Fixture = "killed"   // stopped with kill -9 right after a write
	Replaced Fixture = "replaced" // node 2 was replaced
	Demo     Fixture = "demo"     // made with init --demo, so nodes accept --byzantine
	Backup   Fixture = "backup"   // the directories backup and operator
	Snapshot Fixture = "snapshot" // the file default.db, of the keyspace "default"
)

// Fixtures of v0.2. The first two are clusters of eight nodes in groups of four, with
// two operators at threshold 2, stopped while the keyspace "shop" was being copied to
// another group. Each also holds the files cursor, receipt.json and proposal.
const (
	GroupsClean  Fixture = "groups-clean"  // stopped with SIGTERM
	GroupsKilled Fixture = "groups-killed" // stopped with kill -9 right after a write
	GroupsBackup Fixture = "groups-backup" // the directories backup, operator and operator-1
)

// Fixtures of v0.3. Both are clusters of two nodes with groups of one, stopped while the table
// "bank" was splitting. An acknowledged and a failed transaction still hold locks, and the restore of
// the keyspace "copy" has loaded one page. The directory series has three incremental backups.
const (
	UnfinishedClean  Fixture = "unfinished-clean"  // stopped with SIGTERM
	UnfinishedKilled Fixture = "unfinished-killed" // stopped with kill -9
)

// Fixtures of protocol version 4 from shortly before v0.4. They are like those of v0.3, but their restore is
// staged and no failed transaction holds a lock. They add the keyspaces "queue" and "vault", a shared quota and a login TTL.
const (
	Protocol4Clean  Fixture = "protocol4-clean"  // stopped with SIGTERM; it also holds other backups and receipt.json
	Protocol4Killed Fixture = "protocol4-killed" // stopped with kill -9
)

// Fixtures of v0.4.
const (
	// Interrupted holds copies of one cluster of two nodes with groups of one, each as kill -9 would have left it.
	// Seven are named after a phase of the restore of the table "bank" from the directory backup.
	// In the copy "fences", two transactions are fenced and one of them still holds a lock.
	Interrupted Fixture = "interrupted"
	// SingleNode is a cluster of one node that was stopped with kill -9. Its WAL has parity. It also holds
	// audit.log, the directory encrypted with a series of three backups, and their key in the file identity.
	SingleNode Fixture = "single-node"
)

// Fixtures of protocol version 5 from shortly before v0.5. They are like SingleNode, but the WAL's parity covers a page and
// the series' cache has digests. They add the keyspace "vault" with single-use logins, whose salts are in the files salt
// and ended-salt, a delegated request, and a client key's allowance with an abandoned part in the keyspace "right".
const (
	Protocol5Clean  Fixture = "protocol5-clean"  // stopped with SIGTERM
	Protocol5Killed Fixture = "protocol5-killed" // stopped with kill -9
)

// Accused is a demo cluster of v0.5 with four nodes, stopped with kill -9 after node 2 had equivocated.
// It also holds the directories export (of the evidence) and backup, and the files default.db, receipt.json and proposal.
const Accused Fixture = "accused"

// Repairing is a stopped cluster of v0.5 with four nodes. Node 0 had lost its rows, and was killed
// after it had salvaged its store, while it waited for its peers.
const Repairing Fixture = "repairing"

// Fixtures of protocol version 6, from the commit that froze it. Both were stopped with kill -9.
const (
	// Convicted is a demo cluster with four nodes, of which node 2 is convicted of equivocation. It also holds the directories
	// export (of the evidence), hosts (two clients that one command added) and series (two backups, and the ledger of their checks).
	Convicted Fixture = "convicted"
	// QueueService is one node of examples/queue, upgraded from machine version 1 to 2. It has two waiting jobs.
	QueueService Fixture = "queue-service"
)

// Protocol7 is from the commit that froze that version. It is a cluster of two nodes with groups of one, which was upgraded
// from version 6 and stopped with kill -9. An acknowledged transaction across 40 keyspaces still holds its locks.
// It has the DynamoDB table "orders" with two indexes, a lease in the keyspace "leases", and the
// directories series (two backups) and cache (of the host that took them).
const Protocol7 Fixture = "protocol7"

// DynamoDB is a cluster of v0.7 with two nodes and groups of one, stopped with kill -9. It has three DynamoDB tables:
// "orders" as in Protocol7, "sessions" with two indexes, a TTL and items that are due, and "accounts" with the token of
// the transaction in the file payment.json. The second backup in the directory series has the same tables.
const DynamoDB Fixture = "dynamodb"

// Protocol8 is from the commit that froze that version. It is one node, which was upgraded from version 7 and stopped with kill -9.
// It has the DynamoDB table "orders" as in Protocol7, but with ordered shards and a stream, the table "bank" with a history of
// its own, a login in the keyspace "vault", and the count of a delete that was not sent again in the keyspace "long".
// The file between has a time between two writes, iterator.json a request for the stream's records, and records.json its answer.
// It also holds the directory backup.
const Protocol8 Fixture = "protocol8"

// Fixtures of v0.8. All were stopped with kill -9 right after a write, and have the contents of Killed.
const (
	// Release8Groups is like GroupsKilled. It also has the DynamoDB table "orders" with a stream, and the files for it, as in Protocol8.
	Release8Groups Fixture = "release8-groups"
	// Release8FoundedOld has three nodes with groups of one. It was founded at version 2 and upgraded. Node 2 was added
	// after that, so its groups began at version 2, and one of them has the keyspace "shop". It also holds the directory
	// backup, and a snapshot of that keyspace in the file shop.db.
	Release8FoundedOld Fixture = "release8-founded-old"
	// Release8Upgrading has two nodes with groups of one. Its upgrade from version 7 has begun, and node 1 does not know of it.
	Release8Upgrading Fixture = "release8-upgrading"
)

// Fixtures that v0.8 wrote at older protocol versions. All were stopped with kill -9 right after a write.
const (
	NoOperator1 Fixture = "no-operator-1" // one node of version 1 without operator keys, with the contents of Killed
	NoOperator7 Fixture = "no-operator-7" // the same of version 7, on two nodes with groups of one
	Counter     Fixture = "counter"       // one node of examples/counter at version 1, whose sum is 42
)

// OpenTransaction is a cluster of protocol version 3 from shortly before v0.3. It has two nodes
// with groups of one, and its table "bank" has split. Both nodes have accepted their parts of a
// transfer, and no vote has arrived. It also holds the file receipt.json.
const OpenTransaction Fixture = "open-transaction"

// The age key pair with which the fixtures' backups are encrypted. It is a test key.
const (
	BackupIdentity  = "AGE-SECRET-KEY-1WYGDG3LMXYGVES2U86UGY6YUF9ML24P5EKFHU6LT65NLZA4TYPXQTPF85H"
	BackupRecipient = "age1f6m8l4c05c4ep24ep8ry60ewxgtj7w60uapcenaq0emqke6uc5msh9mqnq"
)

//go:embed testdata/*.tar.gz testdata/*.tar.zst
var fixtures embed.FS

// Unpack returns a temporary directory with a copy of the fixture.
func Unpack(t testing.TB, f Fixture) string {
	t.Helper()
	archive, err := f.open()
	check(t, err)
	dir := t.TempDir()
	check(t, errors.Join(extract(archive, dir), archive.Close()))
	return dir
}

func (f Fixture) open() (io.ReadCloser, error) {
	name := "testdata/" + string(f) + ".tar"
	if compressed, err := fixtures.ReadFile(name + ".gz"); err == nil {
		return gzip.NewReader(bytes.NewReader(compressed))
	}
	compressed, err := fixtures.ReadFile(name + ".zst")
	if err != nil {
		return nil, err
	}
	decoder, err := zstd.NewReader(bytes.NewReader(compressed))
	if err != nil {
		return nil, err
	}
	return decoder.IOReadCloser(), nil
}

// extract writes the directories and regular files of a tar archive into dir.
func extract(archive io.Reader, dir string) error {
	err := os.MkdirAll(dir, 0o755)
	for r := tar.NewReader(archive); err == nil; {
		err = extractNext(r, dir)
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

func extractNext(r *tar.Reader, dir string) error {
	h, err := r.Next()
	if err != nil {
		return err
	}
	path, mode := filepath.Join(dir, h.Name), h.FileInfo().Mode().Perm()
	switch {
	case !filepath.IsLocal(h.Name):
		return fmt.Errorf("archive entry %q is outside the archive", h.Name)
	case h.Typeflag == tar.TypeDir:
		return os.MkdirAll(path, mode)
	case h.Typeflag == tar.TypeReg:
		content, err := io.ReadAll(r)
		if err != nil {
			return err
		}
		return os.WriteFile(path, content, mode)
	}
	return nil
}
