package compat

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// checkSingleNode also adds a backup to the encrypted series, beside the release's cache, and continues the audit log.
func checkSingleNode(c *operated) {
	t := c.t
	checkSingleNodeContents(t, c.Dir)
	renameCache(t, c.Dir, "encrypted")
	added := c.continueSeries("encrypted", 3, "--encrypt-to", BackupRecipient)
	checkSingleNodeContents(t, restoreOnOneNode(t, c.Dir, added).Dir)
	c.requireNoEvidence()

	path := filepath.Join(c.Dir, "audit.log")
	released := string(must(os.ReadFile(path)))
	c.Stop(0)
	c.Start(0, c.tagma, "--audit-log", path)
	c.run("put", "continued", "yes")
	c.Stop(0)
	if added, kept := strings.CutPrefix(string(must(os.ReadFile(path))), released); !kept || !strings.Contains(added, `"key":"continued"`) {
		t.Errorf("want the release's lines and the new put in the audit log, got\n%s", added)
	}
}

func checkSingleNodeBackup(c restoredBackup) { checkBackedUpContents(c.t, c.Dir, c.number) }

func checkSingleNodeContents(t *testing.T, dir string) {
	equal(t, allPairs(t, dir, "recent"), "last=acknowledged", "leased=kept", "parity=only the WAL has this value")
	checkBackedUpContents(t, dir, 3)
}

// checkBackedUpContents checks what the fixture held at one of its three backups.
func checkBackedUpContents(t *testing.T, dir string, backup int) {
	equal(t, allPairs(t, dir, "default"), fmt.Sprintf("only/%d=here", backup))
	equal(t, allPairs(t, dir, "shop"), storedOrders()...)
}

// TestMigrationRepairsTheWAL zeroes the block or page of the WAL that has an acknowledged write. The node has no peer,
// so only the release's parity record can restore it.
func TestMigrationRepairsTheWAL(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	for f, lostBytes := range map[Fixture]int{SingleNode: 4096, Protocol5Killed: 16 << 10} {
		t.Run(string(f), func(t *testing.T) { checkParity(t, f, lostBytes) })
	}
}

func checkParity(t *testing.T, f Fixture, lostBytes int) {
	c := attachAtOwnPorts(t, Unpack(t, f))
	segments := must(filepath.Glob(filepath.Join(c.NodeDir(0), "log", "*.segment")))
	if len(segments) != 1 {
		t.Fatalf("want one segment, got %q", segments)
	}
	wal := must(os.ReadFile(segments[0]))
	at := bytes.Index(wal, []byte("only the WAL has this value"))
	if at < 0 {
		t.Fatal("the WAL lacks the write")
	}
	clear(wal[at-at%lostBytes:][:lostBytes])
	check(t, os.WriteFile(segments[0], wal, 0o600))
	migrate(t, testcluster.Tagma(t), c)
	checkSingleNodeContents(t, startAll(t, c).Dir)
}

// TestAuditLogOfTheRelease has this build continue the release's audit log, after a crash has lost some lines. It must
// write those again from the WAL byte for byte, because operators compare the logs of different builds.
func TestAuditLogOfTheRelease(t *testing.T) {
	released := NewestRelease.Binary(t)
	t.Parallel()
	for _, lost := range []int{0, 4} {
		t.Run(fmt.Sprint(lost, " lines lost"), func(t *testing.T) { checkAuditLog(t, crashWithAuditLog(t, released), lost) })
	}
}

// crashWithAuditLog returns a killed node that has logged several kinds of operations to audit.log.
func crashWithAuditLog(t *testing.T, tagma string) *testcluster.Processes {
	c := testcluster.NewCLI(t, tagma).Init(filepath.Join(t.TempDir(), "cluster"), 1)
	path, cli := filepath.Join(c.Dir, "audit.log"), testcluster.NewCLI(t, tagma, "TAGMA_DIR="+c.Dir, "TAGMA_TIMEOUT=1m")
	c.Start(0, tagma, "--audit-log", path)
	cli.Stdin("\nput a 1\ndel b\n\n").Output("txn")
	cli.Output("put", "leased", "kept", "--lease", strings.Fields(cli.Output("lease", "grant", "9000000000"))[1])
	cli.Output("del", "missing", "--prefix")
	cli.Output("put", "last", "acknowledged")
	testcluster.Until(t, "the last write is logged", func() bool { return bytes.Contains(must(os.ReadFile(path)), []byte(`"key":"last"`)) })
	c.Kill(0)
	return c
}

func checkAuditLog(t *testing.T, c *testcluster.Processes, lost int) {
	path := filepath.Join(c.Dir, "audit.log")
	released := slices.Collect(strings.Lines(string(must(os.ReadFile(path)))))
	kept := strings.Join(released[:len(released)-lost], "")
	check(t, os.WriteFile(path, []byte(kept), 0o600))
	c.Start(0, testcluster.Tagma(t), "--audit-log", path)
	operate(t, c).run("put", "continued", "yes")
	c.Stop(0)

	text := string(must(os.ReadFile(path)))
	if !strings.HasPrefix(text, kept) || strings.Contains(text, `"kind":"gap"`) || !strings.Contains(text, `"after":"crash"`) {
		t.Fatalf("want the release's lines, a note of the crash and no gap; the log ends with\n%s", text[max(0, len(text)-2000):])
	}
	ordered := func(lines []string) []string {
		return slices.DeleteFunc(lines, func(line string) bool { return !strings.Contains(line, `"slot":`) })
	}
	got, want := ordered(slices.Collect(strings.Lines(text))), ordered(released)
	if len(got) > len(want) { // a client orders a read that gets no quick answer, as on a busy machine
		added := slices.DeleteFunc(got[len(want):], func(line string) bool { return strings.Contains(line, `"kind":"get"`) })
		got = got[:len(want)+len(added)]
	}
	if len(got) != len(want)+1 || !strings.Contains(got[len(want)], `"key":"continued"`) {
		t.Fatalf("want %d ordered lines and the new put, got %d; this build has written\n%s", len(want), len(got), text[len(kept):])
	}
	equal(t, got[:len(want)], want...)
}

// renameCache is needed because a series' cache is named after its absolute path, which unpacking has changed.
func renameCache(t *testing.T, dir, series string) {
	cache, id := filepath.Join(dir, "cache"), sha256.Sum256([]byte(filepath.Join(dir, series)))
	check(t, os.Rename(must(filepath.Glob(filepath.Join(cache, "backup-*")))[0], filepath.Join(cache, fmt.Sprintf("backup-%x", id[:8]))))
}
