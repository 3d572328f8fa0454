//go:build unix

package cli

import (
	"regexp"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

func TestKeyspaceWithAuthenticationHasNoOpenTables(t *testing.T) {
	t.Parallel()
	cluster := testcluster.Start(t, testcluster.Genesis(1), node.Options{})
	run := func(stdin, line string) (int, string) {
		code, out, stderr := tagma(t, stdin, append(strings.Fields(line), "--timeout", "1m", "--dir", cluster.Dir)...)
		return code, out + stderr
	}
	expect := func(line string, wantCode int, want string) string {
		t.Helper()
		code, text := run("secret\n", line+" --keyspace=hr")
		if code != wantCode || !strings.Contains(text, want) {
			t.Fatalf("tagma %s: exit code %d, want %d and %q: %s", line, code, wantCode, want, text)
		}
		return text
	}
	for _, line := range []string{"table create salaries --shards 2", "table create wages --shards 1", "put ann 9000 --table salaries",
		"user add root", "user grant-role root root"} {
		expect(line, exitDone, "")
	}

	for _, open := range []string{"salaries, wages", "wages"} {
		refusal := expect("auth enable", exitFailed, open)
		expect("auth status", exitDone, "false")
		for _, command := range regexp.MustCompile("`tagma ([^`]+)`").FindAllStringSubmatch(refusal, -1) {
			if code, text := run("secret\n", command[1]); code != exitDone {
				t.Fatalf("the advice %s: %s", command[0], text)
			}
		}
	}
	expect("auth enable", exitDone, "")
	expect("get ann --table salaries", exitFailed, kv.CodeNoUser.Error())
	expect("user login root --table salaries", exitDone, "")
	expect("get ann --table salaries --user root", exitDone, "9000")

	hr := testcluster.Connect(t, cluster.Options).Keyspace("hr")
	if _, err := hr.CreateTable(t.Context(), "bonuses", client.TableOptions{}); err == nil || !strings.Contains(err.Error(), "RootPassword") {
		t.Errorf("a table without a password: %v", err)
	}
	if code, text := run("", "table create bonuses --keyspace=hr"); code != exitUsage || !strings.Contains(text, "has authentication") {
		t.Errorf("without a password: exit code %d: %s", code, text)
	}
	expect("table create bonuses --shards 1", exitDone, "created")
	expect("get ann --table bonuses", exitFailed, kv.CodeNoUser.Error())
	expect("table create bonuses", exitFailed, "already exists")

	expect("auth disable --table salaries --user root", exitDone, "")
	if code, text := run("", "doctor"); code != exitBad || strings.Count(text, "has no authentication") != 1 ||
		!strings.Contains(text, "table salaries of keyspace hr has no authentication") {
		t.Errorf("doctor: exit code %d: %s", code, text)
	}
}

// Such a key is a tenant's. It can use no table, and the replicas do not tell it whether there is one.
func TestConfinedKeysEnableAuthenticationAndCreateTables(t *testing.T) {
	t.Parallel()
	dir, keys := testcluster.Start(t, testcluster.Genesis(1), node.Options{}).Dir, t.TempDir()
	for _, line := range []string{
		"client add --keyspaces shop --rights admin --out " + keys + "/shop --dir " + dir,
		"client add --keyspaces crm/tables,crm/tables/* --out " + keys + "/crm --dir " + dir,
		"user add root --keyspace shop --dir " + keys + "/shop",
		"user grant-role root root --keyspace shop --dir " + keys + "/shop",
		"auth enable --keyspace shop --dir " + keys + "/shop",
		"table create orders --shards 1 --keyspace crm --dir " + keys + "/crm",
	} {
		if code, out, stderr := tagma(t, "secret\n", append(strings.Fields(line), "--timeout", "1m")...); code != exitDone {
			t.Fatalf("tagma %s: exit code %d: %s%s", line, code, out, stderr)
		}
	}
}
