package testcluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/tagma-db/tagma/internal/lab/launch"
	"github.com/tagma-db/tagma/internal/state/storage"
)

// Demo is a running `tagma demo`.
type Demo struct {
	*Process
	Dir     string
	Gateway string // its address
	Console string // the URL that it has printed

	cli       CLI
	restarted []*launch.Process // in the order of their start
}

// Demo runs `tagma demo` in dir with more flags, and returns once it is ready.
func (c CLI) Demo(dir string, flags ...string) *Demo {
	c.t.Helper()
	d := &Demo{Process: c.Start(append([]string{"demo", "--dir", dir, "--listen", "127.0.0.1:0"}, flags...)...), Dir: dir, cli: c}
	c.t.Cleanup(func() {
		for _, p := range d.restarted {
			shutDown(c.t, p, func() string { return "" })
		}
	})
	for line := ""; line != "ready"; line = d.Stdout.Next() {
		if link, ok := strings.CutPrefix(line, "console: "); ok {
			d.Console = link
		}
	}
	var file struct{ Gateway string }
	text, err := os.ReadFile(filepath.Join(dir, "demo.json"))
	check(c.t, errors.Join(err, json.Unmarshal(text, &file)))
	d.Gateway = file.Gateway
	return d
}

// Restart kills a node, starts it again beside the demo, and waits until it has taken over
// its directory. It never fails the test, so any one goroutine may call it.
func (d *Demo) Restart(id int) error {
	dir := launch.NodeDir(d.Dir, id)
	if err := KillNode(dir); err != nil {
		return err
	}
	p, err := launch.Start(exec.Command(d.cli.binary, "start", dir), filepath.Join(dir, "log.txt"), startChild)
	if err != nil {
		return err
	}
	d.restarted = append(d.restarted, p)
	return await(func() error {
		if pid, err := NodePID(dir); pid != p.Pid() && !p.Exited() {
			return errors.Join(fmt.Errorf("node %d does not start", id), err)
		}
		return nil
	})
}

// NodePID returns the process ID that a running node keeps in its data directory.
func NodePID(nodeDir string) (int, error) {
	text, err := os.ReadFile(filepath.Join(nodeDir, "pid"))
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(strings.TrimSpace(string(text)))
}

// KillNode ends the node that runs in a data directory as kill -9 does, whoever started it,
// and waits until the directory is unlocked.
func KillNode(nodeDir string) error {
	pid, err := NodePID(nodeDir)
	if err != nil {
		return err
	}
	p, err := os.FindProcess(pid)
	if err == nil {
		err = p.Kill()
	}
	if err != nil {
		return err
	}
	return await(func() error {
		lock, err := storage.LockDir(storage.Disk(), nodeDir)
		if err != nil {
			return err
		}
		return lock.Close()
	})
}

// Gateway runs `tagma gateway` on a free port with more flags, and returns once it listens.
func (c CLI) Gateway(flags ...string) (address string, p *Process) {
	c.t.Helper()
	p = c.Start(append([]string{"gateway", "--listen", "127.0.0.1:0"}, flags...)...)
	line := p.Stderr.Next()
	_, address, found := strings.Cut(line, " at ")
	if !found {
		c.t.Fatalf("the gateway names no address: %s", line)
	}
	address, _, _ = strings.Cut(address, ";")
	return address, p
}
