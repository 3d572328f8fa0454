package cli

import (
	"bytes"
	"errors"
	"net"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/server/frontend"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/test/testport"
	"github.com/tagma-db/tagma/internal/tool/demo"
)

func TestRestartedDemoFollowsMembership(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := startDemo(t)
	restart := func() {
		t.Helper()
		if err := c.stop(); err != nil {
			t.Fatal(err)
		}
		c.start()
	}
	c.ok("", "node", "add", "--address", testport.Address(t), "--wait=false")
	c.ok("", "config", "set", "rebalance", "off", "--wait") // also waits for a certified directory that lists the node
	if restart(); demo.NodePID(filepath.Join(c.dir, "node-4")) == 0 {
		t.Fatal("the added node is not running")
	}
	c.ok("", "node", "remove", "4", "--wait", "--force")
	restart()
	file, err := demo.ReadFile(c.dir)
	if err != nil || len(file.Nodes) != 4 {
		t.Fatalf("after a removal the demo starts %+v: %v", file.Nodes, err)
	}
	for _, n := range file.Nodes {
		lock, err := net.ListenPacket("udp", n.Address)
		if err == nil {
			err = lock.Close()
		}
		if !errors.Is(err, syscall.EADDRINUSE) {
			t.Errorf("the restarted demo has not reserved the port of node %d: %v", n.ID, err)
		}
	}
}

// A convicted node has no process, and `kill -9 0` would kill the user's own process group.
func TestDemoOffersOnlyRunningNodesToKill(t *testing.T) {
	file := &demo.File{Nodes: []demo.Node{
		{ID: 0, Address: "a:1", Dir: "node-0"},
		{ID: 1, Address: "a:2", Dir: "node-1", PID: 71},
		{ID: 2, Address: "a:3", Dir: "node-2", PID: 72},
		{ID: 3, Address: "a:4", Dir: "node-3"},
	}}
	const list = `  node 0  a:1  not running
  node 1  a:2  process 71  byzantine: lie
  node 2  a:3  process 72
  node 3  a:4  not running
`
	for spare, hint := range map[bool]string{false: "kill -9 $(cat d/node-1/pid)", true: "kill -9 $(cat d/node-2/pid)"} {
		var out bytes.Buffer
		(&app{out: &out}).tellDemo("d", &client.Genesis{}, demo.Options{Liars: map[int]string{0: "lie", 1: "lie"}, Spare: spare}, file)
		if !strings.Contains(out.String(), list) || !strings.Contains(out.String(), hint) {
			t.Errorf("spare %t: want %q and\n%sbut got:\n%s", spare, hint, list, &out)
		}
	}
	var out bytes.Buffer
	(&app{out: &out}).tellDemo("d", &client.Genesis{}, demo.Options{Liars: map[int]string{2: "lie"}, Spare: true}, file)
	if !strings.Contains(out.String(), "kill -9 $(cat d/node-1/pid)") {
		t.Errorf("with a spare, the first correct node is not offered:\n%s", &out)
	}
}

// TestDemoElsewhere: who types etcdctl without an address is told where it would go.
func TestDemoElsewhere(t *testing.T) {
	for gateway, told := range map[string]bool{frontend.DefaultListen: false, "127.0.0.1:4711": true} {
		var out bytes.Buffer
		(&app{out: &out}).tellDemo("", &client.Genesis{}, demo.Options{Listen: frontend.DefaultListen, AnyPort: true}, &demo.File{Gateway: gateway, Nodes: []demo.Node{{Dir: nodeFolder(0)}}})
		if strings.Contains(out.String(), frontend.DefaultListen+" is in use: without --endpoints "+gateway) != told {
			t.Errorf("%s: %s", gateway, out.String())
		}
	}
}
