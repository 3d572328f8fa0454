package health

import (
	"os/exec"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testenv"
)

func TestNamesSurviveTheShell(t *testing.T) {
	testenv.FullTier(t) // it needs bash
	for _, name := range []string{"plain", "two words", "it's $(echo expanded)", "line\n", "\x1b[2J\xff'é"} {
		got, err := exec.Command("bash", "-c", "printf %s "+ShellWord(name)).Output()
		if err != nil || string(got) != name || !printableASCII.MatchString(ShellWord(name)) {
			t.Errorf("%q became %q: %v", name, got, err)
		}
	}
}

func TestPathIsNoFlag(t *testing.T) {
	if got := ShellPath("-w json"); got != "'./-w json'" {
		t.Errorf("got %s", got)
	}
}
