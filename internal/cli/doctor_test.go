//go:build unix

package cli

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

const secretKey, secretValue = "confidential-key", "confidential-value"

func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func TestDiagnosis(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := startDemo(t, "--console=127.0.0.1:0", "--set", "copy-rate=8MiB")
	if got := c.runWith(longTimeout, "", "config", "ls", "-w", "json"); !strings.Contains(got.out, `"copy-rate":"8MiB"`) {
		t.Errorf("config ls: %+v", got)
	}
	c.ok("", "doctor", "--max-sync-time=1m", "--max-link-wait=1m", "--min-free-percent=0") // the machine is shared with other tests
	c.ok("", "put", secretKey, secretValue)
	c.checkBundle("cluster.json", "node-0/log.txt", "node-1/metrics.txt", "node-2/goroutines.txt", "node-3/heap.pprof")
	c.checkMountedDirectory()
	c.checkOperatorKey()
	c.checkMetricsTLS()

	c.kill(3)
	got := c.runWith(longTimeout, "", "doctor", "--max-revisions=0")
	if got.code != exitBad || !strings.Contains(got.out, "node 3 at") || !strings.Contains(got.out, "run: tagma compaction 2 --keyspace=default --dir ") {
		t.Errorf("doctor: %+v", got)
	}
	c.checkConsoleAccess()
	c.checkStoredNames()
}

// secrets returns the stored data and all private keys, in their likely encodings.
func (c *cluster) secrets() [][]byte {
	all := [][]byte{[]byte(secretKey), []byte(secretValue), []byte("PRIVATE KEY")}
	paths, err := filepath.Glob(filepath.Join(c.dir, "*", client.KeyFile))
	c.must(err)
	for _, path := range paths {
		key, err := client.ReadKey(path)
		c.must(err)
		pem, err := os.ReadFile(path)
		c.must(err)
		all = append(all, key.Seed()[:30], bytes.Split(pem, []byte("\n"))[1])
	}
	for _, raw := range all {
		all = append(all, hex.AppendEncode(nil, raw), base64.StdEncoding.AppendEncode(nil, raw))
	}
	return all
}

func (c *cluster) checkBundle(want ...string) {
	path := filepath.Join(c.t.TempDir(), "report.zip")
	c.ok("", "debug", "zip", path, "--log", filepath.Join(c.dir, "operator", client.KeyFile))
	if again := c.run("", "debug", "zip", path); again.code != exitFailed {
		c.t.Errorf("an existing archive was not refused: %+v", again)
	}
	entries, secrets := testcluster.Unzip(c.t, path), c.secrets()
	for _, name := range want {
		if _, ok := entries[name]; !ok {
			c.t.Errorf("the archive lacks %s", name)
		}
	}
	for name, content := range entries {
		for _, secret := range secrets {
			if strings.Contains(content, string(secret)) {
				c.t.Errorf("%s contains %q", name, secret)
			}
		}
	}
}

func (c *cluster) checkMountedDirectory() {
	m, dir := mountedIdentity{source: filepath.Join(c.dir, "node-0")}, filepath.Join(c.t.TempDir(), "node")
	testcluster.Await(c.t, func() error {
		_, err := os.Stat(filepath.Join(m.source, files.DirectoryFile))
		return err
	})
	if c.must(m.install(dir, slog.New(slog.DiscardHandler))); !files.Exists(dir, files.DirectoryFile) {
		c.t.Error("--identity did not copy the cluster directory")
	}
}

// console runs `tagma console` until the test ends, and returns its URL.
func (c *cluster) console(user string) string {
	r, w := io.Pipe()
	ended := make(chan error)
	go func() {
		a := &app{out: w, err: c.t.Output()}
		a.run(c.t.Context(), []string{"console", "--dir", c.dir, "--user", user, "--listen=127.0.0.1:0", "-w", "json"})
		ended <- w.Close()
	}()
	c.t.Cleanup(func() { c.must(<-ended) })
	var started struct{ URL string }
	line, err := bufio.NewReader(r).ReadBytes('\n')
	c.must(errors.Join(err, json.Unmarshal(line, &started)))
	return started.URL
}

func (c *cluster) checkConsoleAccess() {
	for _, line := range []string{"user add root", "user grant-role root root", "role add reader", "role grant-permission reader read public/ --prefix",
		"user add app", "user grant-role app reader", "auth enable", "user login app"} {
		c.ok("password\n", strings.Fields(line)...)
	}
	anonymous, app := testcluster.OpenConsole(c.t, c.console("")), testcluster.OpenConsole(c.t, c.console("app"))
	secret := "?key=" + base64.RawURLEncoding.EncodeToString([]byte(secretKey))
	type request struct {
		console testcluster.Console
		path    string
	}
	for r, want := range map[request]int{
		{app, "/api/keys?prefix=public/"}: http.StatusOK, {anonymous, "/api/keys?prefix=public/"}: http.StatusForbidden,
		{app, "/api/keys"}: http.StatusOK, {app, "/api/history" + secret}: http.StatusForbidden,
		{app, "/api/receipt" + secret}: http.StatusForbidden, {anonymous, "/api/receipt" + secret}: http.StatusForbidden,
	} {
		testcluster.Await(c.t, func() error {
			response, err := r.console.Get(r.path)
			c.must(err)
			body, err := io.ReadAll(response.Body)
			if c.must(errors.Join(err, response.Body.Close())); response.StatusCode == http.StatusServiceUnavailable {
				return fmt.Errorf("%s: %s", r.path, body)
			} else if response.StatusCode != want || r.path == "/api/keys" && !bytes.Contains(body, []byte(`"keys":[]`)) {
				c.t.Errorf("%s: status %d, want %d: %s", r.path, response.StatusCode, want, body)
			}
			return nil
		})
	}
}
