//go:build unix

package cli

import (
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testport"
)

// planted is part of every key, value and password of a test.
const planted = "payroll-secret"

// plantedForms returns planted as text, in hexadecimal, and in base64 at each alignment.
func plantedForms() []string {
	forms := []string{planted, hex.EncodeToString([]byte(planted)), fmt.Sprintf("%X", planted)}
	for offset := range 3 {
		forms = append(forms, base64.StdEncoding.EncodeToString([]byte(planted[offset:offset+9])))
	}
	return forms
}

func TestBundleHasNoStoredKeys(t *testing.T) {
	t.Parallel()
	cli, logs, monitor := testcluster.NewCLI(t, testcluster.Tagma(t)), t.TempDir(), testport.Address(t)
	nodes := cli.Init(filepath.Join(t.TempDir(), "c"), 1)
	c := &cluster{t: t, dir: nodes.Dir}
	nodes.Start(0, testcluster.Tagma(t), "--audit-log", filepath.Join(logs, "audit"), "--audit-reads", "--log-level=debug", "--monitor", monitor)
	nodes.Node(0).Stderr.Find("running")

	records := "key,value\n"
	for i := range 400 {
		records += fmt.Sprintf("%s %d,%[1]s\n", planted, i)
	}
	c.ok(records, "load", "-")
	c.ok("", "get", "--prefix", planted)
	nodes.Node(0).Stderr.Find("costly operation")
	c.ok(planted+"\n", "user", "add", "root")
	c.ok("", "user", "grant-role", "root", "root")
	written := map[string]string{"text": c.slowCallLog(cli, "text"), "json": c.slowCallLog(cli, "json"), "node": nodes.Node(0).Stderr.String()}
	written["journal"] = strings.ReplaceAll("\n"+written["node"], "\n", "\nJan 08 15:04:05 host tagma[42]: ")

	args := []string{"debug", "zip", filepath.Join(t.TempDir(), "report.zip"), "--monitor", monitor, "--log", filepath.Join(logs, "audit")}
	for name, text := range written {
		if !strings.Contains(text, planted) {
			t.Fatalf("the log %q names no key:\n%s", name, text)
		}
		c.must(os.WriteFile(filepath.Join(logs, name), []byte(text), 0o600))
		args = append(args, "--log", filepath.Join(logs, name))
	}
	c.ok("", args...)
	all := ""
	for name, content := range testcluster.Unzip(t, args[2]) {
		all += content
		for _, form := range plantedForms() {
			if strings.Contains(content, form) {
				t.Errorf("%s contains %q", name, form)
			}
		}
	}
	for _, kept := range []string{`msg="costly operation" group=0 keyspace=default`, `msg="slow call"`, `"msg":"slow call"`, "host tagma[42]: time="} {
		if !strings.Contains(all, kept) {
			t.Errorf("the archive lacks %s", kept)
		}
	}
}

// slowCallLog returns the log of a gateway for which every call is slow.
func (c *cluster) slowCallLog(cli testcluster.CLI, format string) string {
	address := testport.Address(c.t)
	p := cli.Start("gateway", "--dir", c.dir, "--listen", address, "--log-format", format, "--warning-unary-request-duration=1ns")
	p.Stderr.Find("serving")
	for _, path := range []string{planted, "%22%0A%FF%20error=" + planted} {
		c.webClient("*/*").expect(http.StatusOK, "PUT", "http://"+address+"/v1/keys/"+path)
		p.Stderr.Find("slow call")
	}
	c.must(p.Stop(syscall.SIGTERM))
	return p.Stderr.String()
}
