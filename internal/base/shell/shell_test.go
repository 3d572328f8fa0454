package shell_test

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

func TestNamesSurviveTheShell(t *testing.T) {
	testenv.FullTier(t) // it needs bash
	names := []string{"plain", "", "two words", "two  spaces", "it's $(echo expanded)", "`echo expanded`", "~", "*", "{a,b}", "#", "café", "line\n", "\x1b[2J\xff'é"}
	got, err := exec.Command("bash", "-c", "printf %s/ "+shell.Line(names...)).Output()
	if want := strings.Join(names, "/") + "/"; err != nil || string(got) != want {
		t.Errorf("%q became %q: %v", want, got, err)
	}
}

func TestQuoting(t *testing.T) {
	for _, c := range []struct{ got, want string }{
		{shell.Line("tagma", "--dir", "ann's shop", "", "4,5", "0=a:1"), `tagma --dir 'ann'\''s shop' '' 4,5 0=a:1`},
		{shell.Path("-w json"), "'./-w json'"},
		{shell.Line("café", "=ls", "~", "a;b"), "'café' '=ls' '~' 'a;b'"},
		{shell.Line("a\n", "\xff", "\u202e", "  ", "`"), `$'\x61\x0a' $'\xff' $'\xe2\x80\xae' $'\x20\x20' $'\x60'`},
	} {
		if c.got != c.want {
			t.Errorf("got %s, want %s", c.got, c.want)
		}
	}
}

func TestFlagsStayBeforeANameThatBeginsWithADash(t *testing.T) {
	for _, c := range []struct{ name, flags, want string }{
		{"orders", " --yes", "delete orders --yes --dir d"},
		{"-h", " --yes", "delete --yes --dir d -- -h"},
		{"-a b", "", "delete --dir d -- '-a b'"},
		{"it's -- x", "", `delete 'it'\''s -- x' --dir d`},
		{"--", " --keyspace=" + shell.Word("it's -- k"), `delete --keyspace='it'\''s -- k' --dir d -- --`},
	} {
		before, after := shell.CutFlags("delete " + shell.Operand(c.name, c.flags))
		if got := before + " --dir d" + after; got != c.want {
			t.Errorf("got %s, want %s", got, c.want)
		}
	}
}
