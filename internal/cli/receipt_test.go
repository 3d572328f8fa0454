package cli

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testenv"
)

func TestReceiptCommands(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c, path := startDemo(t), filepath.Join(t.TempDir(), "receipt.json")
	expect := func(code int, want string, args ...string) {
		t.Helper()
		if a := c.runWith(longTimeout, "", args...); a.code != code || !strings.Contains(a.out+a.errors, want) {
			t.Fatalf("%v: got %+v, want exit code %d and %q", args, a, code, want)
		}
	}
	c.ok("", "put", "greeting", "hello")
	expect(exitUsage, "add --verified", "get", "greeting", "--max-age", "1s")
	for _, flag := range []string{"--keys-only", "--count-only", "--limit=1", "--min-mod-rev=9"} {
		expect(exitUsage, "a receipt would reveal", "get", "greeting", "--verified", "--receipt", path, flag)
	}
	expect(exitDone, "greeting\nhello\n", "get", "greeting", "--verified", "--max-age", "1ms", "--receipt", path)
	expect(exitFailed, "already exists", "get", "greeting", "--verified", "--receipt", path)
	expect(exitDone, `"verification":{`, "get", "absent", "--verified", "-w", "json")
	c.ok("", "table", "create", "orders", "--shards", "2", "--fixed")
	c.ok("", "put", "ann", "book", "--table", "orders")
	expect(exitFailed, "cannot prove absence", "get", "bob", "--table", "orders", "--verified", "--max-age", "1ms", "--receipt", path+".table")
	expect(exitDone, "book", "get", "ann", "--table", "orders", "--verified", "--max-age", "1ms", "--receipt", path+".table")
	expect(exitDone, tableReceiptWarning, "receipt", "verify", path+".table")
	expect(exitDone, tableReceiptWarning, "receipt", "verify", path+".table", "-w", "json")
	expect(exitDone, "grows by itself", "table", "upgrade", "orders")
	expect(exitDone, "", "get", "bob", "--table", "orders", "--verified", "--max-age", "1ms", "--receipt", path+".absent")
	expect(exitDone, "holds these keys\nkey \"bob\": 0 found", "receipt", "verify", path+".absent")
	expect(exitDone, `"table":{"keyspace":"default","name":"orders",`, "receipt", "verify", path+".absent", "-w", "json")
	expect(exitDone, tableReceiptWarning, "receipt", "verify", path+".table")
	c.ok("", "config", "set", "rebalance", "off")
	anchor := path + ".anchor"
	expect(exitDone, "wrote", "receipt", "anchor", anchor)
	expect(exitFailed, "name a new file", "receipt", "anchor", anchor)
	expect(exitBad, "before the trust anchor", "receipt", "verify", path, "--anchor", anchor)
	expect(exitFailed, "not a trust anchor", "receipt", "verify", path, "--anchor", filepath.Join(c.dir, "client", "genesis.json"))
	c.ok("", "put", "greeting", "again")
	expect(exitDone, "again", "get", "greeting", "--verified", "--max-age", "1ms", "--receipt", path+".later")
	expect(exitDone, `"valid":true,"directory_version":`, "receipt", "verify", path+".later", "--anchor", anchor, "-w", "json")
	if err := c.stop(); err != nil {
		t.Fatal(err)
	}
	expect(exitDone, `"greeting" = "hello"`, "receipt", "verify", path, "--genesis", filepath.Join(c.dir, "client", "genesis.json"))
	text, err := os.ReadFile(path)
	if err == nil {
		err = os.WriteFile(path, bytes.Replace(text, []byte("hello"), []byte("jello"), 1), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	expect(exitBad, `"valid":false`, "receipt", "verify", path, "-w", "json")
}
