package hostcmd

import (
	"os"
	"os/exec"
	"testing"
)

// standIns keep pasted commands in the working directory, in which home is the remote one.
const standIns = `
ssh() { shift; (cd home && eval "$*"); }
scp() { cp -Rp "$2" home/; }
sudo() {
	case $1 in
	tar) tar -cf - . && return 2;; # it could not read a file
	mv) mv n installed;;
	*) echo "$*" >>../log;;
	esac
}
`

func TestPastedCommandsLoseNothing(t *testing.T) {
	nodes := []Node{{Dir: "n", Address: "db1.invalid:1", Displaces: true}}
	start := Start(nodes)
	for name, c := range map[string]struct{ before, pasted, after string }{
		"the home has a node of that name": {"mkdir home/n; echo old >home/n/key.pem", Script(start...), "grep new n/key.pem && grep old home/n/key.pem"},
		"the last line is run again":       {Script(start...) + " && rm log", start[1], "grep new home/installed/key.pem && test ! -e log"},
		"all is run again":                 {Script(start...) + " && rm log", Script(start...) + "\n" + start[1], "test ! -e log"},
		"a copy is incomplete":             {"rm -r n", Script(Fetch(nodes)...), "test -d n"},
	} {
		script := standIns + "mkdir home n; echo new >n/key.pem\n" + c.before + " || exit\n{\n" + c.pasted + "\n} && exit 1\n" + c.after
		cmd := exec.CommandContext(t.Context(), "bash", "-c", script)
		cmd.Dir, cmd.Env = t.TempDir(), []string{"PATH=" + os.Getenv("PATH")}
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%s: %v\n%s", name, err, out)
		}
	}
}
