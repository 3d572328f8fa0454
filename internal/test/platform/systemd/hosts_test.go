//go:build deploy

package systemd

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tagma-db/tagma/internal/test/platform"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// usualHosts are the manual's four hosts, and the one of the operator, the gateway and the backups.
var usualHosts = []string{"a", "b", "c", "d", "app"}

// rebootCode is the exit code with which systemd-nspawn asks to be started again.
const rebootCode = 133

// host is a Debian system under systemd-nspawn, with an overlay on the cached tree as its disk and a
// network namespace on a bridge. Its user ops may use sudo, and log in to the others with SSH.
type host struct {
	t          *testing.T
	name       string
	tree, root string
	nspawn     *exec.Cmd // nil while the host is off
}

// hostSetup is run with a host's name, its address, the tree, and a directory that the hosts share.
const hostSetup = `name=$1 address=$2 tree=$3 dir=$4 root=$4/$1
mkdir "$root" "$root.upper" "$root.work"
mount -t overlay overlay -o "lowerdir=$tree,upperdir=$root.upper,workdir=$root.work" "$root"
ip netns add $name
ip link add to-$name master lan up type veth peer name eth0 netns $name
ip -n $name address add $address/24 dev eth0
ip -n $name link set eth0 up
ip -n $name link set lo up

echo $name >"$root/etc/hostname"
: >"$root/etc/resolv.conf"
tr -d - </proc/sys/kernel/random/uuid >"$root/etc/machine-id"
chroot "$root" useradd --create-home --shell /bin/bash ops
echo 'ops ALL=(ALL) NOPASSWD:ALL' >"$root/etc/sudoers.d/ops"
[ -e "$dir/ssh" ] || chroot "$root" runuser -u ops -- sh -ec 'cd; ssh-keygen -q -t ed25519 -N "" -f key
	mkdir -m 700 .ssh; mv key .ssh/id_ed25519; mv key.pub .ssh/authorized_keys
	echo "*.example.org $(cat /etc/ssh/ssh_host_ed25519_key.pub)" >.ssh/known_hosts'
[ -e "$dir/ssh" ] && cp -aT "$dir/ssh" "$root/home/ops/.ssh" || cp -aT "$root/home/ops/.ssh" "$dir/ssh"`

func address(i int) string { return fmt.Sprintf("10.77.0.%d", 10+i) }

// startHosts boots hosts. Each resolves its own name to 127.0.1.1.
func startHosts(t *testing.T, tree string, hostNames []string) (hosts []*host) {
	dir := t.TempDir()
	run(t, exec.Command("ip", "link", "add", "lan", "up", "type", "bridge"))
	t.Cleanup(func() { run(t, exec.Command("ip", "link", "delete", "lan")) })
	for i, name := range hostNames {
		h := &host{t: t, name: name, tree: tree, root: filepath.Join(dir, name)}
		run(t, exec.Command("bash", "-ec", hostSetup, "setup", name, address(i), tree, dir))
		t.Cleanup(h.remove)
		names := "127.0.0.1 localhost\n"
		for j, other := range hostNames {
			if other == name { // as Debian writes it
				names += fmt.Sprintf("127.0.1.1 %s.example.org %[1]s\n", other)
			} else {
				names += fmt.Sprintf("%s %s.example.org %[2]s\n", address(j), other)
			}
		}
		check(t, os.WriteFile(h.root+"/etc/hosts", []byte(names), 0o644))
		h.boot()
		hosts = append(hosts, h)
	}
	return hosts
}

func (h *host) cgroup() string { return "/sys/fs/cgroup/" + h.name }

// boot starts the host, and waits for multi-user.target. It runs the tree's own systemd-nspawn
// with the tree's libraries, so that this machine needs none.
func (h *host) boot() {
	loaders, err := filepath.Glob(h.tree + "/usr/lib/*-linux-gnu/ld-linux*")
	if check(h.t, err); len(loaders) == 0 {
		h.t.Fatalf("%s has no dynamic loader; delete that directory", h.tree)
	}
	libraries := filepath.Dir(loaders[0])
	check(h.t, os.Mkdir(h.cgroup(), 0o755))
	cgroup, err := os.Open(h.cgroup())
	check(h.t, err)
	h.nspawn = exec.Command(loaders[0], "--library-path", libraries+":"+libraries+"/systemd", h.tree+"/usr/bin/systemd-nspawn",
		"--quiet", "--boot", "--directory", h.root, "--machine", h.name, "--register=no", "--keep-unit",
		"--network-namespace-path=/run/netns/"+h.name, "--resolv-conf=off", "--timezone=off", "--link-journal=no", "--console=passive")
	h.nspawn.Env, h.nspawn.Stderr = []string{"SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1"}, os.Stderr
	h.nspawn.SysProcAttr = &syscall.SysProcAttr{UseCgroupFD: true, CgroupFD: int(cgroup.Fd())}
	check(h.t, errors.Join(h.nspawn.Start(), cgroup.Close()))
	h.await("systemctl is-active multi-user.target")
}

// shutDown has every host reboot, and returns while they are all off.
func shutDown(hosts []*host) {
	for _, h := range hosts {
		h.run("sudo systemd-run --quiet --no-block systemctl reboot") // the reboot would kill this shell
	}
	for _, h := range hosts {
		if err := h.nspawn.Wait(); h.nspawn.ProcessState.ExitCode() != rebootCode {
			h.t.Fatalf("%s did not reboot: %v", h.name, err)
		}
		h.nspawn = nil
		check(h.t, platform.RemoveCgroup(h.cgroup()))
	}
}

// remove cuts the host's power and deletes it. After a failure, it first logs what the services said.
func (h *host) remove() {
	if h.nspawn != nil {
		if h.t.Failed() {
			out, _ := h.shell("sudo journalctl --lines=40 --unit='tagma*'; systemctl list-jobs").CombinedOutput()
			h.t.Logf("the journal of %s:\n%s", h.name, out)
		}
		check(h.t, os.WriteFile(h.cgroup()+"/cgroup.kill", []byte("1"), 0))
		_ = h.nspawn.Wait() // it was killed
		check(h.t, platform.RemoveCgroup(h.cgroup()))
	}
	run(h.t, exec.Command("sh", "-ec", `ip link delete to-$0; ip netns delete $0; umount "$1"`, h.name, h.root))
}

// shell is a platform.Shell that runs a script as ops, in that user's home, with the user's current groups.
func (h *host) shell(script string) *exec.Cmd {
	pids, _ := os.ReadFile(h.cgroup() + "/payload/init.scope/cgroup.procs") // without systemd, nsenter fails
	systemd, _, _ := strings.Cut(string(pids), "\n")
	cmd := exec.Command("nsenter", "--target="+systemd, "--mount", "--uts", "--ipc", "--net", "--pid", "--root", "--wd",
		"timeout", fmt.Sprint(testenv.Patience().Seconds()),
		"setpriv", "--reuid=ops", "--regid=ops", "--init-groups", "--reset-env", "bash", "-c", "cd; "+script)
	cmd.Env = []string{"PATH=/usr/bin"}
	return cmd
}

func (h *host) run(script string) string {
	h.t.Helper()
	return run(h.t, h.shell("set -e -o pipefail; "+script))
}

// expect requires that a script succeeds and prints a text. The test goes on after a failure.
func (h *host) expect(script, want string) {
	h.t.Helper()
	out, err := h.shell("set -e -o pipefail; " + script).CombinedOutput()
	if got := strings.TrimSpace(string(out)); err != nil || got != want {
		h.t.Errorf("on %s, `%s` printed %q (error: %v), want %q", h.name, script, got, err, want)
	}
}

func (h *host) await(script string) {
	h.t.Helper()
	testcluster.Await(h.t, func() error {
		if out, err := h.shell(script).CombinedOutput(); err != nil {
			return fmt.Errorf("on %s, `%s`: %w: %s", h.name, script, err, out)
		}
		return nil
	})
}

// receive puts a file of the sandbox into the home of ops.
func (h *host) receive(file string) {
	run(h.t, exec.Command("install", "--mode=644", file, h.root+"/home/ops"))
}

// dial connects to an IP address as a program on the host would.
func (h *host) dial(ctx context.Context, address string) (conn net.Conn, err error) {
	namespace, err := os.Open("/run/netns/" + h.name)
	if err != nil {
		return nil, err
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread() // the thread ends with the goroutine
		if err = unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNET); err == nil {
			conn, err = new(net.Dialer).DialContext(ctx, "tcp", address)
		}
	}()
	<-done
	return conn, errors.Join(err, namespace.Close())
}

// run returns the standard output of a command that must succeed.
func run(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", cmd, err, out, &stderr)
	}
	return strings.TrimSpace(string(out))
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
