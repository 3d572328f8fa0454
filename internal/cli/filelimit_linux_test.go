package cli

import (
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/lab/inject"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/test/testport"
	"github.com/tagma-db/tagma/internal/transport"
	"github.com/tagma-db/tagma/kv"
)

const lowFileLimit = 384

// underLimit returns the arguments of a shell that runs tagma with a limit on open files.
func underLimit(t *testing.T, limit int, args ...string) []string {
	return append([]string{"-c", fmt.Sprintf(`ulimit -n %d && exec "$0" "$@"`, limit), testcluster.Tagma(t)}, args...)
}

// hoardConnections keeps dialing so many connections with the key of a client directory.
func hoardConnections(t *testing.T, dir, address string, count int) {
	key, err := client.ReadKey(filepath.Join(dir, client.KeyFile))
	if err != nil {
		t.Fatal(err)
	}
	identity, err := transport.NewIdentity(key)
	if err != nil {
		t.Fatal(err)
	}
	for range count {
		link := transport.Dial(transport.DialOptions{Address: address, AnyKey: true, Identity: identity, Inbox: transport.NewInbox(0)})
		t.Cleanup(link.Close)
	}
}

func TestNodeAtItsFileLimit(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	dir, address, metrics, monitor := filepath.Join(t.TempDir(), "c"), testport.Address(t), testport.Address(t), testport.Address(t)
	cli, shell, c := testcluster.NewCLI(t, testcluster.Tagma(t)), testcluster.NewCLI(t, "sh"), testcluster.Attach(t, dir)
	clientDir := func(i int) string { return filepath.Join(dir, fmt.Sprint("client-", i)) }
	cli.Output("init", "--dir", dir, "--node", address, "--clients", "3")
	shell.Expect(exitFailed, "the limit of 64 open files is too low: this process needs at least 1024; raise", underLimit(t, 64, "start", c.NodeDir(0))...)
	c.StartCommand(0, shell.Command(underLimit(t, 1024, "start", c.NodeDir(0), "--metrics", metrics, "--monitor", monitor)...))
	c.Node(0).Stderr.Find("running")
	// Reaching the lowest limit with which a node starts would take hundreds of handshakes.
	if err := unix.Prlimit(c.Node(0).Pid(), unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: lowFileLimit, Max: lowFileLimit}, nil); err != nil {
		t.Fatal(err)
	}

	// Two keys take all connections. They get no more, but a third key gets in.
	hoardConnections(t, clientDir(1), address, 50)
	hoardConnections(t, clientDir(2), address, 50)
	c.Node(0).Stderr.Find("connection limit reached; refusing new clients")
	testcluster.Await(t, func() error {
		return cli.Run("get", "k", "--dir", clientDir(1), "--timeout=3s").Check(exitFailed, "no memory or file descriptors left for more connections); close other clients")
	})
	for _, c := range []struct {
		command, dir string
		exit         int
		want         string
	}{
		{"status", "operator", 0, "node 0 is LIMITING CLIENTS (connections"},
		{"doctor", "operator", exitBad, "nodes [0] have refused or closed connections of clients"},
		{"status", "client-1", exitBad, "UNKNOWN: REFUSING THIS CLIENT"},
	} {
		testcluster.Await(t, func() error {
			return cli.Run(c.command, "--dir", filepath.Join(dir, c.dir), "--timeout=1s").Check(c.exit, c.want)
		})
	}
	app := testcluster.Connect(t, client.Options{Dir: dir})
	testcluster.AwaitLinks(t, app, 1)

	// With every listener overrun, the store still creates files, and an operator gets in.
	for _, listener := range []string{address, metrics, monitor} {
		defer inject.Occupy(listener, lowFileLimit, "")()
	}
	for range 4 {
		if _, _, err := app.Put(t.Context(), kv.Put{Key: []byte(rand.Text()), Value: make([]byte, 1<<20)}); err != nil {
			t.Fatal(err)
		}
	}
	cli.Output("client", "revoke", "client-1", "--dir", filepath.Join(dir, "operator"), "--timeout=2m")
	c.Stop(0) // which flushes the store
	if log := c.Node(0).Log(); strings.Contains(log, "too many open files") {
		t.Error("the node ran out of descriptors")
	}
}

// Their links to the node need new descriptors after its restart.
func TestGatewayAndConsoleAtTheirFileLimit(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	const limit = 64
	shell := testcluster.NewCLI(t, "sh")
	c := testcluster.NewCLI(t, testcluster.Tagma(t)).Init(filepath.Join(t.TempDir(), "c"), 1)
	c.Start(0, testcluster.Tagma(t))
	c.Node(0).Stderr.Find("running")
	web := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	for command, path := range map[string]string{"gateway": "/health", "console": "/api/keyspaces"} {
		address := testport.Address(t)
		p := shell.Env("GOTRACEBACK=crash").Start(underLimit(t, limit, command, "--dir", c.Dir, "--listen", address)...) // which keeps /proc readable
		get := func(path string) (*http.Response, error) { return web.Get("http://" + address + path) }
		if command == "console" {
			get = testcluster.OpenConsole(t, p.Stdout.Find("console: ")).Get
		}
		answers := func(status int) error {
			r, err := get(path)
			if err != nil {
				return err
			}
			defer func() { _ = r.Body.Close() }()
			if body, _ := io.ReadAll(r.Body); r.StatusCode != status {
				return fmt.Errorf("%s: %s: %s", command, r.Status, body)
			}
			return nil
		}
		testcluster.Await(t, func() error { return answers(http.StatusOK) })
		const unfinished = "PUT /v1/keys/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9\r\n\r\n"
		var releases []func()
		if command == "gateway" {
			p.Stderr.Find("the limit on open files allows fewer connections")
			testcluster.Await(t, func() error {
				releases = append(releases, inject.Occupy(address, 2, unfinished))
				return answers(http.StatusServiceUnavailable)
			})
		}
		releases = append(releases, inject.Occupy(address, 2*limit, unfinished))
		c.Stop(0)
		c.Start(0, testcluster.Tagma(t))
		c.Node(0).Stderr.Find("running")
		if open, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", p.Pid())); err != nil || len(open) > limit-8 {
			t.Errorf("the %s has %d descriptors open: %v", command, len(open), err)
		}
		for _, release := range releases {
			release()
		}
		testcluster.Await(t, func() error { return answers(http.StatusOK) })
	}
}
