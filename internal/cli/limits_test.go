package cli

import (
	"bytes"
	"errors"
	"os"
	"reflect"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"

	"github.com/tagma-db/tagma/internal/test/testport"
)

// repeated is endless input.
type repeated string

func (r repeated) Read(p []byte) (int, error) {
	return copy(p, strings.Repeat(string(r), len(p)/len(r))), nil
}

func TestOversizedInputIsRefused(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("TAGMA_DIR", "c")
	if code, _, stderr := tagma(t, "", "init", "--nodes", "4", "--base-port", strconv.Itoa(testport.Range(t, 4))); code != exitDone {
		t.Fatal(stderr)
	}
	for _, name := range []string{"huge", "c/node-0/genesis.json", "c/node-1/key.pem", "c/node-2/FORMAT"} {
		if err := errors.Join(os.WriteFile(name, []byte("text"), 0o600), os.Truncate(name, 1<<30)); err != nil {
			t.Fatal(err)
		}
	}
	address := testport.Address(t)
	for _, c := range []struct{ line, stdin, want string }{
		{"txn", "x", "limit of 8 MiB"},
		{"txn", "mod(\"a\") = \"1\"\n", "line 16385"},
		{"put k", "x", "larger than 1.5 MiB"},
		{"load -", "x", "limit of 8 MiB"},
		{"load huge", "x", "limit of 8 MiB"},
		{"user add ann", "x", "longer than 4095 bytes"},
		{"sim --replay huge", "x", "limit of 64 MiB"},
		{"evidence verify huge", "x", "limit of 2 MiB"},
		{"gateway --cert huge --cert-key huge --cacert huge --listen " + address, "x", "limit of 1 MiB"},
		{"import etcd --cacert huge --endpoint " + address, "x", "limit of 1 MiB"},
		{"config check c/node-0", "x", "larger than"},
		{"config check c/node-1", "x", "larger than"},
		{"config check c/node-2", "x", "larger than"},
	} {
		var out bytes.Buffer
		a := &app{in: repeated(c.stdin), out: &out, err: &out}
		if code := a.run(t.Context(), strings.Fields(c.line)); code == exitDone || !strings.Contains(out.String(), c.want) || out.Len() > 1000 {
			t.Errorf("%s: exit %d: %.1000s", c.line, code, &out)
		}
	}
}

func TestTxnAsEditorsSaveIt(t *testing.T) {
	const text = "value(\"a\") = \"Köln\"\n\nput a x\n\nget a\n"
	want, err := parseTxn(strings.NewReader(text), true)
	crlf := strings.ReplaceAll(text, "\n", "\r\n")
	utf16, encodeErr := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(crlf)
	if err := errors.Join(err, encodeErr); err != nil {
		t.Fatal(err)
	}
	for _, saved := range []string{"\ufeff" + text, crlf, utf16} {
		if got, err := parseTxn(strings.NewReader(saved), true); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%q: %+v, %v", saved, got, err)
		}
	}
	for saved, cause := range map[string]string{
		"\nput a \"K\xf6ln\"\n":              "not UTF-8",
		strings.ReplaceAll(text, "\n", "\r"): "carriage return",
		"\nput" + strings.Repeat(" a", 100):  "more than 64 words",
	} {
		if _, err := parseTxn(strings.NewReader(saved), true); err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("%q: %v, want %q", saved, err, cause)
		}
	}
}
