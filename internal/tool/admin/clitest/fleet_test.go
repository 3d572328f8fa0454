package clitest

import (
	"path/filepath"
	"strings"
)

func testFleets(c *cluster) {
	c.found(1, "--clients 70")
	c.expect(0, "value", "get key --dir c/client-69")

	c.expect(0, "Give 70 clients", "client add --out hosts --count 70 --name web --keyspaces default")
	c.expect(0, "value", "get key --dir hosts/web-70")
	c.expect(1, "not empty", "client add --out hosts --count 2")
	c.expect(1, `another client is named "web-1"`, "client add --out again --count 2 --name web")
	c.expect(1, "newer than Unicode 15", "client add --out emoji --count 2 --name \U0001FAE9")
	c.expect(2, "--count", "client add hosts/web-1 --count 2")
	c.expect(2, "--count is 0", "client add --out none --count 0")
	c.expect(2, "--name", "client add hosts/web-1 hosts/web-2 --name both")
	c.expect(2, "slash", "keygen client agents --count 2 --name ../agent")

	c.expect(0, "created 2 client keys", "keygen client agents --count 2")
	c.expect(0, "", "client add agents/agents-1 agents/agents-2 hosts/web-70 --read-only --keyspaces default --propose fleet")
	c.expect(0, `Client "agents-2" has the key`, "proposal sign fleet")
	c.expect(0, "complete", "proposal submit fleet")
	c.expect(0, "", "adopt c/client/genesis.json agents/agents-2 --join")
	c.expect(0, "value", "get key --dir agents/agents-2")
	c.expect(1, "read-only", "put key other --dir hosts/web-70")

	if made, _ := filepath.Glob(c.path("again")); made != nil {
		c.t.Errorf("a refused command has made %s", strings.Join(made, " "))
	}
}
