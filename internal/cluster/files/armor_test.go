package files

import (
	"bytes"
	"crypto/ed25519"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/test/allocs"
)

func examplePart() (*Part, string) {
	p := &Part{Role: directory.OperatorKey, Name: "acme"}
	return p, string(p.Sign(auth.NewSigner(ed25519.NewKeyFromSeed(make([]byte, 32)))))
}

func TestPartSurvivesMailButNotEditing(t *testing.T) {
	want, text := examplePart()
	renamed := *want
	renamed.Name = "other"
	for name, c := range map[string]struct{ text, refusal string }{
		"quoted":    {"Hello,\r\n> " + strings.ReplaceAll(text, "\n", " \r\n> ") + "Regards", ""},
		"one line":  {strings.ReplaceAll(text, "\n", " "), ""},
		"typeset":   {strings.NewReplacer("--", "—", " ", "\u00a0").Replace(text), ""},
		"UTF-16":    {"\xff\xfe" + strings.Join(strings.Split(text, ""), "\x00") + "\x00", ""},
		"empty":     {"", "no line"},
		"twice":     {text + text, "more than one"},
		"truncated": {text[:100], "truncated"},
		"altered":   {text[:50] + "////" + text[54:], "altered"},
		"renamed":   {string(partArmor.Encode(&renamed)), "not signed"},
	} {
		path := filepath.Join(t.TempDir(), "part")
		if err := os.WriteFile(path, []byte(c.text), 0o600); err != nil {
			t.Fatal(err)
		}
		got, err := ReadPart(path)
		if (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal) || err == nil && got.Key != want.Key {
			t.Errorf("%s: %+v, %v", name, got, err)
		}
	}
}

func FuzzPart(f *testing.F) {
	p, text := examplePart()
	f.Add([]byte(text))
	f.Add(codec.Encode(p))
	f.Fuzz(func(t *testing.T, raw []byte) {
		allocs.Decoder(t, allocs.Text, raw, func(b []byte) { _, _ = partArmor.Decode(b, new(Part)), codec.Decode(b, new(Part)) })
		var p, again Part
		if partArmor.Decode(raw, &p) != nil && codec.Decode(raw, &p) != nil {
			return
		}
		if err := partArmor.Decode(partArmor.Encode(&p), &again); err != nil || !bytes.Equal(codec.Encode(&p), codec.Encode(&again)) {
			t.Fatalf("%+v became %+v: %v", p, again, err)
		}
	})
}
