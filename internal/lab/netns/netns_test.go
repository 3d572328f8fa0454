package netns

import (
	"io/fs"
	"os/exec"
	"strings"
	"testing"
	"testing/fstest"
)

func TestMissingRootOrToolIsNamed(t *testing.T) {
	for _, x := range []struct {
		uid           int
		missing, want string
	}{{1000, "", "sudo"}, {0, "tc", "program tc"}, {0, "nft", "install-host-tools.sh"}, {0, "", ""}} {
		err := usable(x.uid, func(tool string) (string, error) {
			if tool == x.missing {
				return "", exec.ErrNotFound
			}
			return tool, nil
		}, "ip", "tc", "nft")
		if (err == nil) != (x.want == "") || err != nil && !strings.Contains(err.Error(), x.want) {
			t.Errorf("%+v: %v", x, err)
		}
	}
}

func TestTrafficIsThatOfTheLink(t *testing.T) {
	got, err := parseTraffic("    lo: 7 1 0 0 0 0 0 0 7 1 0 0 0 0 0 0\n  eth0:12345678901 2 0 0 0 0 0 0 99 3 0 0 0 0 0 0\n")
	if want := (Traffic{Sent: 99, Received: 12345678901}); got != want || err != nil {
		t.Errorf("%+v, %v", got, err)
	}
	if _, err := parseTraffic("    lo: 7 1 0 0 0 0 0 0 7 1 0 0 0 0 0 0\n"); err == nil {
		t.Error("a table without the link was accepted")
	}
}

func TestCPUControllerIsFound(t *testing.T) {
	file := func(name, text string) fs.FS { return fstest.MapFS{name: {Data: []byte(text)}} }
	for name, x := range map[string]struct {
		root fs.FS
		want cgroup
	}{
		"v1":             {file("proc/self/cgroup", "3:cpuset:/x\n2:cpu,cpuacct:/a/b\n"), cgroup{dir: "sys/fs/cgroup/cpu/a/b"}},
		"v1 without cpu": {file("proc/self/cgroup", "3:cpuset:/x\n"), cgroup{}},
		"v2":             {file("sys/fs/cgroup/cgroup.subtree_control", "cpuset cpu io\n"), cgroup{"sys/fs/cgroup", true}},
		"v2 without cpu": {file("sys/fs/cgroup/cgroup.subtree_control", "cpuset io\n"), cgroup{}},
	} {
		if got, err := cpuController(x.root); got != x.want || (err == nil) != (got.dir != "") {
			t.Errorf("%s: %+v, %v", name, got, err)
		}
	}
}
