package files

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"
)

// resaved returns text as editors on Windows save it.
func resaved(t *testing.T, text string) map[string]string {
	crlf := strings.ReplaceAll(text, "\n", "\r\n")
	utf16, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(crlf)
	if err != nil {
		t.Fatal(err)
	}
	return map[string]string{"BOM": "\ufeff" + text, "CRLF": crlf, "UTF-16": utf16, "no final newline": strings.TrimSpace(text)}
}

func TestResavedGenesisKeepsItsIdentity(t *testing.T) {
	want := testGenesis(4)
	text := string(want.Encode())
	forms := resaved(t, text)
	forms["tabs"] = strings.ReplaceAll(text, "  ", "\t")
	forms["one line"] = strings.ReplaceAll(text, "\n", " ")
	forms["an escape"] = strings.ReplaceAll(text, "&", `\u0026`)
	forms["another order"] = `{"demo": false,` + strings.Replace(text[1:], `"demo": false,`, "", 1)
	for name, form := range forms {
		if g, err := DecodeGenesis([]byte(form)); form == text || err != nil || g.ID() != want.ID() {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestResavedKey(t *testing.T) {
	path := filepath.Join(t.TempDir(), KeyFile)
	if err := WriteKey(path, testKey(1)); err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for name, form := range resaved(t, string(text)) {
		if err := os.WriteFile(path, []byte(form), 0o600); err != nil {
			t.Fatal(err)
		}
		if key, err := ReadKey(path); err != nil || !key.Equal(testKey(1)) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
