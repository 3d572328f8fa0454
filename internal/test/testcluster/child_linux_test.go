package testcluster

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
)

// The test runs itself again, as a test that starts a process and is then killed.
func TestProcessesEndWithAKilledTest(t *testing.T) {
	if os.Getenv("AS_KILLED_TEST") != "" {
		child := Background(t, exec.Command("sleep", "600"))
		fmt.Println(child.Pid())
		<-child.Done()
		return
	}
	cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), "AS_KILLED_TEST=1", "TMPDIR="+t.TempDir())
	test := Background(t, cmd)
	stat := "/proc/" + test.Stdout.Next() + "/stat"
	running := func() bool {
		text, err := os.ReadFile(stat)
		return err == nil && !strings.Contains(string(text), ") Z ") // a container may have nothing that reaps orphans
	}
	if !running() {
		t.Fatalf("%s shows no running process", stat)
	}
	test.Kill()
	Until(t, "the end of the killed test's process", func() bool { return !running() })
}
