//go:build unix

package clitest

import (
	"encoding/pem"
	"os"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
)

// moveKeyToAgent leaves the agent the only copy of the key in an operator's directory.
func (o *agentOperator) moveKeyToAgent(dir string) {
	keyFile := o.path(dir + "/" + files.KeyFile)
	private, err := files.ReadKey(keyFile)
	o.check(err)
	block, err := ssh.MarshalPrivateKey(private, "")
	o.check(err)
	o.check(os.WriteFile(keyFile, pem.EncodeToMemory(block), 0o600))
	o.tool("ssh-add").Output(keyFile)
	o.check(os.Remove(keyFile))
	o.check(os.WriteFile(o.path(dir+"/"+files.AgentKeyFile), sshagent.EncodePublicKey(auth.NewSigner(private).Public()), 0o600))
}

// Protocol 1 has no proposals, so the agent signs the whole change of members.
func TestAgentOperatorReplacesANodeAtProtocol1(t *testing.T) {
	o := withoutAgent(t).newAgentOperator("ash")
	o.cli = o.cli.Env("TAGMA_DIR=c")
	o.found(4, "--protocol 1")
	o.moveKeyToAgent("c/operator")
	o.Stop(3)
	o.expect(0, "", "node replace 3 --out c/node-4")
	o.Start(4, o.binary)
	o.Stop(0) // so that the quorum needs the new node
	o.eventually(0, "OK", "put key later")
}
