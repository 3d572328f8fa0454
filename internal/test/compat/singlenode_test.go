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

// TestSingleNodeFixture opens what scripts/fixtures.sh wrote with v0.4.
func TestSingleNodeFixture(t *testing.T) {
	t.Parallel()
	t.Run("parity", func(t *testing.T) { checkParity(t, SingleNode, 4096) })
	t.Run("audit log", func(t *testing.T) { checkAuditLog(t, 0) })
	t.Run("audit log without its last lines", func(t *testing.T) { checkAuditLog(t, 4) })
	t.Run("encrypted series", func(t *testing.T) { checkEncryptedSeries(t, SingleNode) })
}

func checkSingleNodeContents(t *testing.T, dir string) {
	equal(t, allPairs(t, dir, "recent"), "last=acknowledged", "leased=kept", "parity=only the WAL has this value")
	checkBackedUpContents(t, dir, 3)
}

// checkBackedUpContents checks what the fixture held at one of its three backups.
func checkBackedUpContents(t *testing.T, dir string, backup int) {
	equal(t, allPairs(t, dir, "default"), fmt.Sprintf("only/%d=here", backup))
	var orders []string
	for i := 100; i < 400; i++ {
		orders = append(orders, fmt.Sprintf("orders/%d=order %d", i, i))
	}
	equal(t, allPairs(t, dir, "shop"), orders...)
}

// checkParity zeroes the block or page of the WAL that has an acknowledged write. The node has no peer,
// so only the release's parity record can restore it.
func checkParity(t *testing.T, f Fixture, lostBytes int) {
	c, _ := attachAtOwnPorts(t, f)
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
	c.Start(0, testcluster.Tagma(t))
	checkSingleNodeContents(t, c.Dir)
	c.Stop(0)
	if log := c.Node(0).Log(); !strings.Contains(log, "repaired corruption in the WAL") {
		t.Errorf("the node reports no repair:\n%s", log)
	}
}

// checkAuditLog has this build continue the release's audit log, after a crash has lost some lines. It must
// write those again from the WAL byte for byte, because operators compare the logs of different builds.
func checkAuditLog(t *testing.T, lost int) {
	c, _ := attachAtOwnPorts(t, SingleNode)
	path := filepath.Join(c.Dir, "audit.log")
	released := slices.Collect(strings.Lines(string(must(os.ReadFile(path)))))
	kept := strings.Join(released[:len(released)-lost], "")
	check(t, os.WriteFile(path, []byte(kept), 0o600))
	c.Start(0, testcluster.Tagma(t), "--audit-log", path)
	checkSingleNodeContents(t, c.Dir)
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
func renameCache(t *testing.T, cache, series string) {
	id := sha256.Sum256([]byte(series))
	check(t, os.Rename(must(filepath.Glob(filepath.Join(cache, "backup-*")))[0], filepath.Join(cache, fmt.Sprintf("backup-%x", id[:8]))))
}

// checkEncryptedSeries adds a backup to the series with the release's cache, and restores all four.
func checkEncryptedSeries(t *testing.T, f Fixture) {
	testenv.FullTier(t)
	c, _ := attachAtOwnPorts(t, f)
	c.Start(0, testcluster.Tagma(t))
	checkSingleNodeContents(t, c.Dir)
	series, cache := filepath.Join(c.Dir, "encrypted"), filepath.Join(c.Dir, "cache")
	renameCache(t, cache, series)
	operate(t, c).run("backup", series, "--incremental", "--encrypt-to", BackupRecipient, "--cache-dir", cache)
	c.Stop(0)
	for i, backup := range listSeries(t, c.Dir, "encrypted", 4) {
		restored := restoreOnOneNode(t, c.Dir, backup, "--identity", "identity")
		if i < 3 {
			checkBackedUpContents(t, restored.Dir, i+1)
		} else {
			checkSingleNodeContents(t, restored.Dir)
		}
		restored.Stop(0)
	}
}
