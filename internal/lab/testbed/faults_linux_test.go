package testbed

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/lab/inject"
	"github.com/tagma-db/tagma/internal/lab/proxy"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/test/testport"
)

// A campaign whose faults do nothing passes all its checks, so these tests observe the effect of each fault.

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// listen accepts connections at an address, and returns every byte to its sender.
func listen(t *testing.T, address string) string {
	listener, err := net.Listen("tcp", address)
	check(t, err)
	t.Cleanup(func() { check(t, listener.Close()) })
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go func() {
				_, _ = io.Copy(conn, conn) // it ends when the proxy closes the connection
				_ = conn.Close()
			}()
		}
	}()
	return listener.Addr().String()
}

// echo sends a byte to an address, and waits for it to return.
func echo(address string, limit time.Duration) error {
	conn, err := net.Dial("tcp", address)
	if err != nil {
		return err
	}
	late := conn.SetDeadline(time.Now().Add(limit))
	_, unsent := conn.Write([]byte{1})
	_, unread := conn.Read(make([]byte, 1))
	return errors.Join(late, unsent, unread, conn.Close())
}

// proxiedEchoes returns a cluster of three echo servers with a proxy on each link.
func proxiedEchoes(t *testing.T) *Cluster {
	c := &Cluster{Links: inject.Links{}}
	t.Cleanup(c.Close)
	for range 3 {
		c.Add(listen(t, "127.0.0.1:0"))
	}
	check(t, c.AddProxies())
	return c
}

func TestSilenceAffectsOnlyTheChosenLinks(t *testing.T) {
	c := proxiedEchoes(t)
	end := c.Silence(0, []int{1})
	for _, link := range [][2]int{{0, 1}, {1, 0}} {
		if err := echo(c.Links[link[0]][link[1]].Address(), 100*time.Millisecond); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("on the connection from node %d to node %d, want a timeout, got %v", link[0], link[1], err)
		}
	}
	check(t, echo(c.Links[0][2].Address(), testenv.Patience()))
	end()
	check(t, echo(c.Links[0][1].Address(), testenv.Patience()))
}

func TestIsolateLeavesOnlyTheLinksWithinEachSide(t *testing.T) {
	c := proxiedEchoes(t)
	front, err := proxy.New(nil, c.Nodes[0].Address)
	check(t, err)
	c.firewalls = []firewall{{proxy: front}}
	end := c.Isolate([]int{0, 1})
	held := []string{front.Address(), c.Links[0][2].Address(), c.Links[2][1].Address()}
	for i, address := range held {
		if err := echo(address, 50*time.Millisecond); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("on connection %d, want a timeout, got %v", i, err)
		}
	}
	check(t, echo(c.Links[0][1].Address(), testenv.Patience()))
	end()
	for _, address := range held {
		check(t, echo(address, testenv.Patience()))
	}
}

func TestCongestionAndLatencyDelayBothDirections(t *testing.T) {
	for name, slow := range map[string]func(*Cluster){
		"congestion": func(c *Cluster) { c.Congest(1) },
		"latency":    func(c *Cluster) { c.SlowLinks(20*time.Millisecond, 21*time.Millisecond) },
	} {
		c := proxiedEchoes(t)
		slow(c)
		began := time.Now()
		check(t, echo(c.Links[0][1].Address(), testenv.Patience()))
		if took := time.Since(began); took < 40*time.Millisecond {
			t.Errorf("with %s, a round trip took only %v", name, took)
		}
	}
}

func TestHideCutsOffOnlyClients(t *testing.T) {
	c, port := &Cluster{}, testport.Range(t, hiddenPorts+1)
	defer c.Close()
	node := c.Add(fmt.Sprint("127.0.0.1:", port))
	check(t, c.AddFirewalls())
	behind := listen(t, c.listenAddresses()[0])
	if flags := c.addressFlags(0); !slices.Equal(flags, []string{"--address", "0=" + behind}) {
		t.Errorf("the node starts with %q, and would not listen at %s", flags, behind)
	}
	end := c.Hide([]int{0})
	if echo(node.Address, testenv.Patience()) == nil {
		t.Error("a client reaches the hidden node")
	}
	check(t, echo(behind, testenv.Patience()))
	end()
	check(t, echo(node.Address, testenv.Patience()))
}

func TestFaultsOfAProcess(t *testing.T) {
	c := &Cluster{Binary: script(t, `echo "$@" >&2; exec sleep 600`), WorkDir: t.TempDir()}
	defer c.Close()
	node := c.Add("")
	check(t, node.Start())
	first := node.Run
	node.Misbehave("lie")
	check(t, c.Restart(t.Context(), 0, 0))
	if !first.Exited() || !node.Up() {
		t.Fatal("the restart has not replaced the process")
	}
	testcluster.Until(t, "the flags of a liar", func() bool { return strings.Contains(node.Log(), "--byzantine lie") })
	paused := func() bool {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", node.Pid()))
		check(t, err)
		return strings.Contains(string(stat), ") T ")
	}
	check(t, node.WhilePaused(func() error {
		if !paused() {
			t.Error("the process is not stopped yet")
		}
		return nil
	}))
	testcluster.Until(t, "a resumed process", func() bool { return !paused() })
}

// A node under strace is often stopped. A kill that hit strace instead would leave the node running.
func TestPidFindsAStoppedNodeUnderAnotherCommand(t *testing.T) {
	c := &Cluster{Binary: script(t, `echo $$ >"$2/pid"; kill -STOP $$`)}
	defer c.Close()
	node := c.Add("")
	node.Dir = t.TempDir()
	check(t, node.Start("sh", "-c", `"$@"; exit`, "wrapper"))
	var pid string
	testcluster.Until(t, "a stopped node", func() bool {
		text, unwritten := os.ReadFile(filepath.Join(node.Dir, "pid"))
		pid = strings.TrimSpace(string(text))
		stat, err := os.ReadFile("/proc/" + pid + "/stat")
		return unwritten == nil && err == nil && strings.Contains(string(stat), ") T ")
	})
	if got := fmt.Sprint(node.Pid()); got != pid {
		t.Errorf("got process %s, want %s", got, pid)
	}
}

func TestHoardingLowersTheFileLimit(t *testing.T) {
	c := &Cluster{Binary: script(t, "echo started >&2; exec sleep 600"), WorkDir: t.TempDir()}
	defer c.Close()
	node := c.Add(listen(t, "127.0.0.1:0"))
	check(t, node.Start())
	testcluster.Until(t, "the start", func() bool { return node.Log() != "" })
	requireLowered := func(want bool) error {
		limits, err := os.ReadFile(fmt.Sprintf("/proc/%d/limits", node.Pid()))
		if err == nil && regexp.MustCompile(`Max open files +256 `).Match(limits) != want {
			return fmt.Errorf("want a lowered limit: %t, got\n%s", want, limits)
		}
		return err
	}
	check(t, node.WhileHoarded(ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)), func() error { return requireLowered(true) }))
	check(t, requireLowered(false))
}

func TestDamageChangesOnlyData(t *testing.T) {
	dir := t.TempDir()
	key, segment := filepath.Join(dir, client.KeyFile), filepath.Join(dir, "log", "1.segment")
	check(t, errors.Join(os.Mkdir(filepath.Dir(segment), 0o700), os.WriteFile(key, []byte{1}, 0o600), os.WriteFile(segment, []byte{1}, 0o600)))
	_, err := FlipBitIn(dir, WALFiles, rand.New(rand.NewPCG(1, 1)))
	check(t, err)
	if data, err := os.ReadFile(segment); err != nil || slices.Equal(data, []byte{1}) {
		t.Errorf("the WAL is unchanged: %v, %v", data, err)
	}
	check(t, EraseData(dir))
	if left := FilesIn(dir); len(left) != 1 || left[key] != 1 {
		t.Errorf("want only the key, got %v", left)
	}
}
