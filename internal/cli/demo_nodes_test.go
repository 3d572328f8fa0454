package cli

import (
	"bytes"
	"path/filepath"
	"strings"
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
	if file, err := demo.ReadFile(c.dir); err != nil || len(file.Nodes) != 4 {
		t.Fatalf("after a removal the demo starts %+v: %v", file.Nodes, err)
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
