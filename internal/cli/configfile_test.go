package cli

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/server/frontend"
	"github.com/tagma-db/tagma/internal/test/allocs"
)

func writeConfigFile(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "tagma.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestConfigFilePrecedence(t *testing.T) {
	t.Setenv("TAGMA_CONFIG", writeConfigFile(t, "\ufefflisten: file\r\ndir: file\r\nkeyspace: 007\r\nadvertise: [a, b]\r\ntimeout: 3s\r\n---\r\n"))
	t.Setenv("TAGMA_LISTEN", "environment")
	t.Setenv("TAGMA_DIR", "environment")
	a := new(app)
	cmd := a.server(a.gatewayCmd())
	if err := errors.Join(cmd.ParseFlags([]string{"--listen=flag"}), fromEnvironment(cmd), fromConfigFile(cmd)); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{"listen": "flag", "dir": "environment", "keyspace": "007", "advertise": "[a,b]", "timeout": "3s", "log-level": "info"} {
		if got := cmd.Flag(name).Value.String(); got != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
}

var badConfigFiles = map[string]string{
	"listen: a\nlog_level: warn":         `line 2: unknown key "log_level"`,
	"config: other.yaml":                 `unknown key "config"`,
	"listen: a\nlisten: b":               "line 2: duplicate key",
	"listen: [a, b]":                     "expected a single value",
	"address: &a [*a]":                   "expected a single value",
	"listen:":                            "the value is missing",
	"renew: weekly":                      "line 1: renew: invalid argument",
	"listen=a":                           "expected `key: value`",
	"listen: a\n---\nmemory: b":          "only one YAML document",
	"listen: \xe9\xe9\xe9":               "UTF-8",
	"```yaml\nlisten: a\n```":            "line 1 is a Markdown fence",
	"a: b\nlisten:\u00a0a\nb: c":         "line 2 has a no-break space",
	"\tlisten: a":                        "line 1 is indented with a tab",
	"# only a comment":                   "takes a node directory",
	"data-dir: a\nlog-format: xml":       "unknown --log-format",
	strings.Repeat("#", maxConfigFile+1): "cannot read",
}

func TestConfigFileErrors(t *testing.T) {
	for text, want := range badConfigFiles {
		if code, _, stderr := tagma(t, "", "start", "--config", writeConfigFile(t, text)); code != exitUsage || !strings.Contains(stderr, want) {
			t.Errorf("%.40q: exit code %d and %q, want a usage error with %q", text, code, stderr, want)
		}
	}
}

func TestJSONLogEndsWithJSONError(t *testing.T) {
	code, _, stderr := tagma(t, "", "gateway", "--log-format=json", "--dir", t.TempDir())
	if code != exitFailed || !json.Valid([]byte(stderr)) {
		t.Errorf("exit code %d and %q", code, stderr)
	}
}

func FuzzConfigFile(f *testing.F) {
	f.Add([]byte("listen: file\naddress: [a, b]"))
	for text := range badConfigFiles {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		// The YAML parser spends 600 bytes on a nested list, so maxConfigFile is what bounds it.
		allocs.Decoder(t, allocs.Limit{PerByte: 400, Fixed: 256 << 10}, text, func(b []byte) { _, _ = parseMapping(b) })
		cmd := new(app).startCmd()
		if err := cmd.Flags().Set("listen", "flag"); err != nil {
			t.Fatal(err)
		}
		if err := applyConfig(cmd, text); cmd.Flag("listen").Value.String() != "flag" {
			t.Errorf("the file overrode a flag (error: %v)", err)
		}
	})
}

func TestListenFlagAddsUp(t *testing.T) {
	for want, flags := range map[string][]string{
		frontend.DefaultListen: nil,
		"a:1,b:2,c:3":          {"--listen=a:1,b:2", "--listen=c:3"},
		"b:2":                  {"--listen=a:1", "--listen=", "--listen=b:2"},
		"d:4,e:5":              {"--config", writeConfigFile(t, "listen: [d:4, e:5]")},
	} {
		cmd := new(app).gatewayCmd()
		if err := errors.Join(cmd.ParseFlags(flags), fromConfigFile(cmd)); err != nil || cmd.Flag("listen").Value.String() != want {
			t.Errorf("%q: %s, %v", flags, cmd.Flag("listen").Value, err)
		}
	}
}

// These are not strict YAML, but earlier releases have accepted them.
func TestConfigFileKeepsItsLenientSyntax(t *testing.T) {
	for text, want := range map[string]string{`listen: "a"# comment`: "a", `listen: "a\'"`: "a'"} {
		cmd := new(app).startCmd()
		if err := applyConfig(cmd, []byte(text)); err != nil || cmd.Flag("listen").Value.String() != want {
			t.Errorf("%s sets %s: %v", text, cmd.Flag("listen").Value, err)
		}
	}
}
