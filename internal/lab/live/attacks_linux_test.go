package live

import (
	"io"
	"os/exec"
	"strings"
	"testing"
)

// Without its attacker, an attack would seem to cost nothing.
func TestAttackerThatEndsEarlyIsReported(t *testing.T) {
	for script, early := range map[string]bool{"exit 1": true, "exit 0": true, "exec >&-; read line": false} {
		cmd := exec.Command("sh", "-c", script)
		out, err := cmd.StdoutPipe()
		if err == nil {
			_, err = cmd.StdinPipe()
		}
		if err == nil {
			err = cmd.Start()
		}
		if err == nil {
			_, err = io.ReadAll(out)
		}
		if err != nil {
			t.Fatal(err)
		}
		if err := (&hostile{cmd}).end(); (err != nil) != early {
			t.Errorf("%s: %v", script, err)
		}
	}
}

func TestAttacksRefuseBadFlags(t *testing.T) {
	for _, flag := range []string{"--pairs", "--callers", "--during"} {
		cmd := attacksCmd()
		cmd.SilenceUsage, cmd.SilenceErrors = true, true
		cmd.SetArgs([]string{flag, "0"})
		if err := cmd.Execute(); err == nil || !strings.Contains(err.Error(), flag) {
			t.Errorf("%s 0: %v", flag, err)
		}
	}
}
