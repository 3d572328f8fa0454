package node

import (
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/tagma-db/tagma/internal/base/fdlimit"
	"github.com/tagma-db/tagma/internal/lab/inject"
)

// The test runs in a process of its own, because it lowers the limit.
func TestNodesOfOneProcessShareItsFileLimit(t *testing.T) {
	t.Parallel()
	if os.Getenv("LIMIT_FOR_TEST") == "" {
		binary, err := os.Executable()
		noError(t, err)
		cmd := exec.Command(binary, "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), "LIMIT_FOR_TEST=1")
		inject.Own(cmd)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}
	noError(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: minFileLimit, Max: minFileLimit}))
	fdlimit.Process.Hold(fdlimit.Process.Unreserved() - 320) // as further nodes would
	c, before := newCluster(t, 4), fdlimit.Process.Unreserved()
	c.start(0, 1, 2)
	if _, err := Start(Options{Dir: c.dirs[3]}); err == nil || !strings.Contains(err.Error(), "the limit of 1024 open files is too low") {
		t.Fatalf("one node too many: %v", err)
	}
	app := c.app("default")
	c.write(app, "k", "v")
	app.Close()
	c.stop(0, 1, 2)
	pollUntil(t, "every reservation has ended", func() bool { return fdlimit.Process.Unreserved() == before })
}
