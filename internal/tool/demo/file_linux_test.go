package demo

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
)

// A replaced node runs in a directory that is not named after its ID alone.
func TestPIDsIncludeReplacedNodes(t *testing.T) {
	d := &Demo{dir: t.TempDir()}
	dir := filepath.Join(d.dir, "node-2-1")
	node := exec.Command("sh", "-c", "echo; read line", "start", dir)
	in, errIn := node.StdinPipe()
	out, errOut := node.StdoutPipe()
	if err := errors.Join(errIn, errOut, node.Start()); err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = in.Close(), node.Wait() }() // read fails at the end of its input
	_, err := out.Read(make([]byte, 1))
	if err := errors.Join(err, os.Mkdir(dir, 0o700), os.WriteFile(filepath.Join(dir, "pid"), []byte(strconv.Itoa(node.Process.Pid)), 0o600),
		d.write(&File{Nodes: []Node{{ID: 2, Dir: "node-2-1"}}})); err != nil {
		t.Fatal(err)
	}
	if pids := PIDs(d.dir); !slices.Equal(pids, []int{node.Process.Pid}) {
		t.Errorf("processes %v, want %d", pids, node.Process.Pid)
	}
}
