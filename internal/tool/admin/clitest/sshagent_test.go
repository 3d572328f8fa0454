//go:build unix

package clitest

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/test/testport"
)

// askpass stands for the person whom OpenSSH asks before each signature, or for a password.
const askpass = `#!/bin/sh
echo >>prompts
[ ! -f shown ] || cp shown shown-at-prompt
[ ! -f decline ] && echo yes
`

// withoutAgent returns a cluster whose commands have no agent, whatever the test's environment has.
func withoutAgent(t *testing.T) *cluster {
	testenv.FullTier(t)
	binary, root := testcluster.Tagma(t), t.TempDir()
	t.Parallel()
	c := &cluster{testcluster.Attach(t, filepath.Join(root, "c")), t, binary, testcluster.NewCLI(t, binary, "SSH_AUTH_SOCK=", "TAGMA_TIMEOUT=1m").In(root)}
	c.check(os.WriteFile(c.path("askpass"), []byte(askpass), 0o700))
	return c
}

// agentOperator runs commands with its own directory and OpenSSH agent.
type agentOperator struct {
	cluster
	name string
}

// socket is relative, because the path of a socket must be short.
func (o *agentOperator) socket() string { return o.name + ".sock" }

func (o *agentOperator) tool(program string) testcluster.CLI {
	return testcluster.NewCLI(o.t, program, "SSH_AUTH_SOCK="+o.socket(), "SSH_ASKPASS="+o.path("askpass"), "SSH_ASKPASS_REQUIRE=force").In(o.path("."))
}

func (c *cluster) newAgentOperator(name string) *agentOperator {
	o, key := &agentOperator{*c, name}, name+"-key"
	o.cli = c.cli.Env("SSH_AUTH_SOCK="+o.socket(), "TAGMA_DIR="+name)
	agent := o.tool("ssh-agent").Command("-D", "-a", o.socket())
	c.check(agent.Start())
	c.t.Cleanup(func() { _, _ = agent.Process.Kill(), agent.Wait() })
	o.tool("ssh-keygen").Output("-q", "-t", "ed25519", "-N", "", "-f", key)
	testcluster.Await(c.t, func() error { return o.tool("ssh-add").Run("-c", key).Err() })
	o.expect(1, "is a private key", "keygen operator "+name+" --ssh-key "+key)
	c.check(os.Remove(c.path(key)))
	o.asks(1, 0, "stays in the SSH agent", fmt.Sprintf("keygen operator %s --name %[1]s --ssh-key %s.pub", name, key))
	return o
}

func (c *cluster) read(name string) string {
	text, _ := os.ReadFile(c.path(name)) // a missing file counts as empty
	return string(text)
}

// asks is expect for a command that must request so many signatures.
func (o *agentOperator) asks(signatures, code int, says, line string) {
	o.t.Helper()
	before := len(o.read("prompts"))
	o.expect(code, says, line)
	if got := len(o.read("prompts")) - before; got != signatures {
		o.t.Errorf("%s asks for %d signatures, want %d", line, got, signatures)
	}
}

// foundWith assembles a cluster from public parts, with the client "app".
func (c *cluster) foundWith(nodes int, flags string, operators ...string) {
	dirs := append(operators, "app")
	c.expect(0, "", "keygen client app --name app")
	for id := range nodes {
		dirs = append(dirs, c.newNode(id))
	}
	c.expect(0, "", "init --dir public "+flags+" --from "+strings.Join(dirs, " "))
	for _, dir := range dirs {
		c.expect(0, "", "adopt public/genesis.json "+dir)
	}
	for id := range nodes {
		c.Start(id, c.binary)
	}
	c.eventually(0, "OK", "put key value --dir app")
}

func (c *cluster) newNode(id int) (dir string) {
	dir = fmt.Sprint("c/node-", id)
	c.expect(0, "", "keygen node "+dir+" --address "+testport.Address(c.t))
	return dir
}

func (c *cluster) startSuccessor(dir string, nodes int) {
	next := testcluster.Attach(c.t, c.path(dir))
	for id := range nodes {
		next.Start(id, c.binary)
	}
	c.eventually(0, "value", "get key --dir app")
}

func TestAgentOperatorsFoundGrowAndRecover(t *testing.T) {
	c := withoutAgent(t)
	ash, birch, cedar := c.newAgentOperator("ash"), c.newAgentOperator("birch"), c.newAgentOperator("cedar")
	c.foundWith(4, "--threshold 2 --set rebalance=off", "ash", "birch", "cedar")
	c.expect(0, "ok: operator", "config check ash")
	sign := func(file string, signers ...*agentOperator) {
		for _, o := range signers {
			o.asks(1, 0, "added the signature", "proposal sign "+file)
		}
	}

	ash.expect(0, "", "node add "+c.newNode(4)+" --propose add")
	agentFailures(ash, birch, "add")
	ash.tool("sh").Output("-c", `"$0" proposal sign add --dir ash 2>shown`, c.binary)
	if shown := c.read("shown-at-prompt"); !strings.Contains(shown, "Add ") || !strings.Contains(shown, "expires") {
		t.Errorf("before the agent is asked, the operator sees %q", shown)
	}
	ash.expect(1, "signatures", "proposal submit add")
	sign("add", birch)
	ash.expect(0, "node ID 4", "proposal submit add")
	c.expect(0, "", "adopt ash/genesis.json c/node-4 --join")
	c.Start(4, c.binary)
	cedar.eventually(0, "", "status")

	birch.eventually(0, "", "config set view-timeout 2s --propose timeout")
	birch.asks(1, 0, "current: no command", "proposal sign timeout --dir app --operator birch")
	sign("timeout", cedar)
	cedar.expect(0, "complete", "proposal submit timeout")
	ash.expect(0, "complete", approved(ash, birch, "config set login-ttl 8h"))

	c.Stop(0, 1, 2, 3, 4)
	c.check(os.RemoveAll(c.NodeDir(2)))
	c.check(os.RemoveAll(c.NodeDir(3)))
	const recovery = "recover quorum --from c/node-0 --from c/node-1 --dir d --operator ash --yes "
	ash.asks(0, 0, "the cluster has used login-ttl", recovery+"--propose rebuild")
	sign("rebuild", ash, cedar)
	ash.asks(0, 0, "", recovery+"--proposal rebuild")
	c.startSuccessor("d", 4)
	birch.eventually(0, fmt.Sprintf("protocol version %d is in force", client.NewestProtocol()), "upgrade")
	cedar.eventually(0, `"login-ttl":"8h"`, "config ls -w json") // which also leads its directory to the new cluster
	birch.expect(0, "complete", approved(birch, cedar, "operator remove ash"))
	for _, name := range []string{"ash", "birch", "cedar", "d/operator"} {
		if c.read(name+"/key.pem") != "" {
			t.Errorf("%s has a private key", name)
		}
	}
}

// approved has two operators sign a command, and returns the line that submits it.
func approved(first, second *agentOperator, line string) string {
	file := strings.Fields(line)[0] + ".proposal"
	first.expect(0, "", line+" --propose "+file)
	first.expect(0, "", "proposal sign "+file)
	second.expect(0, "", "proposal sign "+file)
	return "proposal submit " + file
}

// agentFailures requires the same clear error for a public part, a proposal and a connection.
func agentFailures(o, other *agentOperator, proposal string) {
	before := o.read(proposal)
	fails := func(socket string, signatures int, says string) {
		with := *o
		with.cli = o.cli.Env("SSH_AUTH_SOCK=" + socket)
		for _, line := range []string{"keygen operator new --ssh-key " + o.name + "-key.pub", "proposal sign " + proposal, "node ls"} {
			with.asks(signatures, 1, says, line)
		}
	}
	fails("", 0, "SSH_AUTH_SOCK is not set")
	fails("missing.sock", 0, "cannot reach the SSH agent")
	fails(other.socket(), 0, "does not have the operator key SHA256:")
	o.tool("ssh-add").Output("-x")
	fails(o.socket(), 0, "locked")
	o.tool("ssh-add").Output("-X")
	o.check(os.WriteFile(o.path("decline"), nil, 0o600))
	fails(o.socket(), 1, "refused to sign")
	o.check(os.Remove(o.path("decline")))
	if _, err := os.Stat(o.path("new")); err == nil || o.read(proposal) != before {
		o.t.Error("a failed command has changed files")
	}
}

func TestAgentOperatorActsAlone(t *testing.T) {
	c := withoutAgent(t)
	o := c.newAgentOperator("ash")
	c.foundWith(1, "", "ash")
	o.asks(1, 0, "complete", "client add --out gone --dir app --operator ash")
	o.expect(0, "", "table create big --shards 2 --dir app")
	large := strings.Repeat("x", 400<<10) // more than the agent signs at once
	for i := range 6 {
		c.cli.Stdin(large).Output("put", fmt.Sprint("k", i), "--table", "big", "--dir", "app")
	}
	for _, line := range []string{"config set view-timeout 2s", "status", "events", "keyspace ls", "evidence ls", "receipt anchor anchor", "debug zip debug.zip",
		"recover", "backup saved", "restore saved --table big --as copy"} {
		before := len(c.read("prompts"))
		o.expect(0, "", line)
		t.Logf("%s asks for %d signatures", line, len(c.read("prompts"))-before)
	}
	if !strings.Contains(c.cli.Output("get", "k5", "--table", "copy", "--dir", "app"), large) {
		t.Error("the restored table lacks a value")
	}
	o.asks(0, 1, "ash has an operator's key", "get key")
	o.expect(4, "logins never expire", "doctor") // one node tolerates no fault
	o.asks(1, 0, "complete", "client revoke gone --dir app --operator ash")

	c.Stop(0)
	c.expect(1, "SSH_AUTH_SOCK is not set", "restore saved --dir d --operator ash")
	o.asks(1, 0, `client "gone", whose access was revoked later`, "restore saved --dir d --operator ash")
	c.startSuccessor("d", 1)
	o.expect(0, "complete", "config set view-timeout 3s --dir d")
}

func TestAgentAndFileOperatorsRestoreAndRecoverAGroup(t *testing.T) {
	c := withoutAgent(t)
	ash, birch := c.newAgentOperator("ash"), c.newAgentOperator("birch")
	c.expect(0, "", "keygen operator oak --name oak")
	c.foundWith(6, "--threshold 2 --group-size 4 --set rebalance=off", "ash", "birch", "oak")
	ash.expect(0, "complete", approved(ash, birch, "client add --out archiver --rights backup"))
	large := strings.Repeat("x", 1_000_000)
	c.cli.Stdin(large).Output("put", "large", "--dir", "app")
	c.expect(0, "", "backup saved --dir archiver")
	for proposer, runner := range map[string]string{"ash": "oak", "oak": "ash"} {
		restore, file := "restore saved --keyspace default --as "+proposer, proposer+".restore"
		ash.expect(0, "", restore+" --restore-access --propose "+file+" --dir "+proposer)
		birch.expect(0, "", "proposal sign "+file)
		c.expect(0, "", "proposal sign "+file+" --dir oak")
		ash.expect(0, "", restore+" --proposal "+file+" --dir "+runner)
	}

	root := decode[files.Genesis](c, c.read("public/genesis.json")).Groups[0].Nodes
	lost := slices.DeleteFunc([]int{0, 1, 2, 3, 4, 5}, func(id int) bool { return slices.Contains(root, id) })
	c.Stop(lost...)
	ash.expect(0, "complete", approved(ash, birch, fmt.Sprintf("recover --destroyed %d,%d", lost[0], lost[1]))+" --wait")
	birch.eventually(0, "every group has its quorum", "recover")
	for _, keyspace := range []string{"default", "ash", "oak"} {
		if !strings.Contains(c.cli.Output("get", "large", "--keyspace", keyspace, "--dir", "app"), large) {
			t.Errorf("keyspace %s lacks its value", keyspace)
		}
	}
}
