//go:build unix

package recoverytest

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/test/testport"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/node"
)

// TestRecoveryFollowsTheDirectory resizes and governs a cluster, so that its
// genesis is wrong about everything, and then rebuilds it in each way.
func TestRecoveryFollowsTheDirectory(t *testing.T) {
	testenv.FullTier(t)
	c := newCluster(t, 1, func(g *client.Genesis) { g.Operators = make([]string, 3) })
	c.check(c.increment(c.client("old"), "shop"))
	c.tagma("node add --address " + testport.Address(t))
	c.start("old/node-1")
	resize := sync.OnceFunc(func() { c.tagma("group resize 2 --wait --force") })
	saved, err := node.BackupCluster(t.Context(), client.Options{Dir: c.path("old/operator"), Timeout: patience}, c.path("saturday"), func(node.BackupProgress) { resize() })
	if c.check(err); len(saved.Members.Nodes) != 2 {
		t.Error("a backup did not follow a change of members during its transfer")
	}
	c.tagma("client revoke client-1")
	c.tagma("client add --out billing --keyspaces shop --read-only")
	c.tagma("client add --out archiver --rights backup")
	c.tagma("config set max-txn-ops 7")
	c.tagma("operator remove operator --operator old/operator-1")
	c.tagma("backup sunday --dir old/operator-1")
	c.exits(1, "not an operator", "restore sunday --dir alone --operator old/operator")
	c.tagma("restore sunday --dir alone --operator old/operator-2")
	c.tagma("operator threshold 2 --operator old/operator-1")
	c.exits(1, "backup right", "backup monday --dir old/operator-1")
	c.tagma("backup monday --dir archiver")
	want := c.follow("old")()
	c.stop("old/node-*")

	c.exits(1, "signatures of 2 operators", "restore monday --dir new --operator old/operator-1")
	c.exits(1, "signatures of 2 operators", "recover quorum --from old/node-1 --dir new --yes")
	c.tagma("restore monday --spare-keys --dir new --propose restore.txt")
	c.tagma("proposal sign restore.txt --dir old/operator-1")
	c.exits(1, "1 of the 2", "restore monday --dir new --proposal restore.txt")
	p, err := admin.ReadProposal(c.path("restore.txt"))
	c.check(err)
	p.Sign(c.signer("operator"))
	c.check(os.WriteFile(c.path("removed.txt"), admin.ProposalText(p), 0o644))
	c.exits(1, "not an operator", "restore monday --dir new --proposal removed.txt")
	c.tagma("proposal sign restore.txt --dir old/operator-2")
	c.exits(1, "another state", "restore sunday --dir new --proposal restore.txt")
	c.tagma("restore monday --dir new --proposal restore.txt")
	c.start("new/node-*")
	c.requireInherited("new/client-billing", want)
	c.stop("new/node-*")
	c.requireForgeriesRefused()

	c.tagma("keygen node acme/node --address " + testport.Address(t))
	c.tagma("keygen node zeta/node --address " + testport.Address(t))
	c.tagma("recover quorum --from old/node-1 --part acme/node --part zeta/node --propose recover.txt")
	c.tagma("proposal sign recover.txt --dir old/operator-1")
	c.tagma("proposal sign recover.txt --dir old/operator-2")
	c.tagma("recover quorum --from old/node-1 --proposal recover.txt --dir acme/node")
	c.tagma("adopt acme/node/genesis.json zeta/node")
	c.start("*/node")
	c.check(errors.Join(os.Mkdir(c.path("kept"), 0o700), os.Link(c.path("billing/key.pem"), c.path("kept/key.pem")),
		os.Link(c.path("acme/node/genesis.json"), c.path("kept/genesis.json"))))
	c.requireInherited("kept", want)
}

func (c *cluster) requireInherited(billing string, want *directory.Snapshot) {
	describe := func(s *directory.Snapshot) string {
		clients := map[string]string{}
		for _, x := range s.Policy.Clients {
			clients[x.Name] = fmt.Sprint(x.Rights, x.Keyspaces)
		}
		return fmt.Sprint(s.Head.Threshold, s.Head.Operators, s.Head.GroupSize, s.Policy.Settings, clients)
	}
	genesis, err := client.ReadGenesis(c.path(billing + "/genesis.json"))
	c.check(err)
	unconfined := client.Options{Genesis: genesis, Key: c.nodes.Key("client"), Timeout: patience} // billing sees no other client
	s, err := testcluster.Admin(c, unconfined).Directory(c.Context())
	c.check(err)
	if got := describe(s); got != describe(want) {
		c.Errorf("the new directory has\n%s, want\n%s", got, describe(want))
	}
	x := c.client(billing)
	c.requireCounter(x, "shop", 1, 1)
	if _, _, err := x.Keyspace("other").Get(c.Context(), counterKey); !errors.Is(err, client.ErrDenied) {
		c.Errorf("a confined client reads another keyspace: %v", err)
	}
}

// requireForgeriesRefused has one operator try to found a cluster on the backup.
func (c *cluster) requireForgeriesRefused() {
	g, err := client.ReadGenesis(c.path("new/node-0/genesis.json"))
	c.check(err)
	refused := func(reason string) {
		if _, err := client.DecodeGenesis(g.Encode()); err == nil || !strings.Contains(err.Error(), reason) {
			c.Errorf("a forged genesis gives %v, want %q", err, reason)
		}
	}
	delete(g.Recovered.Approval.Signatures, g.Operators[1])
	refused("1 of the 2")
	g.Name = "forged"
	refused("does not match")
	g.Recovered.Approval = nil
	g.Sign(c.signer("operator-1"))
	refused("signatures of 2 operators")

	_, key, err := ed25519.GenerateKey(nil)
	c.check(err)
	g.Threshold, g.Nodes[0].Key = 0, auth.NewSigner(key).Public().String()
	g.Sign(c.signer("operator-1"))
	state, err := node.OpenBackup(c.path("monday"), c.TempDir())
	c.check(err)
	c.check(errors.Join(node.Create(c.path("forged"), g, 0, key), state.Give(c.path("forged"))))
	c.exits(1, "signatures of 2 of its operators", "start forged")
}
