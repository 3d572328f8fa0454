package clitest

import (
	"os"
	"slices"
	"strings"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/tool/admin"
)

func (c *cluster) signer(name string) auth.Signer {
	key, err := client.ReadKey(c.path(name + "/key.pem"))
	c.check(err)
	return auth.NewSigner(key)
}

// refused submits a proposal through the CLI, and then directly, so that the replicas
// have to refuse it themselves. Neither may change anything.
func (c *cluster) refused(conn *admin.Conn, p directory.Proposal, says string) {
	c.t.Helper()
	before, err := conn.Directory(c.t.Context())
	c.check(err)
	c.check(os.WriteFile(c.path("refused"), admin.ProposalText(&p), 0o600))
	c.expect(1, says, "proposal submit refused --force")
	if _, err := conn.Do(c.t.Context(), 0, &control.Submit{Proposal: p}); err == nil || client.Unknown(err) || !strings.Contains(err.Error(), says) {
		c.t.Fatalf("the cluster answered %v; want %q", err, says)
	}
	after, err := conn.Directory(c.t.Context())
	c.check(err)
	_, usedUp := p.Command.(*directory.SetNodeState) // the only one here that is properly signed
	if after.Policy.Number != before.Policy.Number || after.Head.Census.Active != 4 || (after.Head.LastCommand != before.Head.LastCommand) != usedUp {
		c.t.Fatalf("after the refusal %q, %+v became %+v", says, before.Head, after.Head)
	}
}

func signed(p directory.Proposal, signers ...auth.Signer) directory.Proposal {
	p.Signatures = nil
	for _, s := range signers {
		p.Signatures = append(p.Signatures, directory.Signature{Key: s.Public(), Bytes: s.Sign(p.Statement())})
	}
	return p
}

func (c *cluster) propose(file, line string) directory.Proposal {
	c.t.Helper()
	c.expect(0, "wrote "+file, line+" --propose "+file)
	p, err := admin.ReadProposal(c.path(file))
	c.check(err)
	return *p
}

func testSignatures(c *cluster) {
	c.found(4, "--operators 3 --threshold 2 --organisations org-0,org-1,org-2,org-3")
	c.expect(0, "", "init --nodes 4 --dir other")
	conn := testcluster.Admin(c.t, client.Options{Dir: c.Dir})
	a, b, third := c.signer("c/operator"), c.signer("c/operator-1"), c.signer("c/operator-2")

	c.checkInterruption(conn)

	p := c.propose("p", "config set max-txn-ops 7")
	expired, foreign, altered := p, p, signed(p, a, b)
	expired.Expires, foreign.Cluster[0] = time.Now().Add(-time.Hour).UnixMilli(), ^p.Cluster[0]
	altered.Command = &directory.Configure{Name: "max-txn-ops", Value: "8"}
	c.refused(conn, p, "0 of the 2 signatures")
	c.refused(conn, signed(p, a), "1 of the 2 signatures")
	c.refused(conn, signed(p, a, a), "twice")
	c.refused(conn, signed(p, a, c.signer("other/operator")), "not an operator")
	c.refused(conn, signed(p, a, c.signer("c/node-0")), "not an operator")
	c.refused(conn, signed(foreign, a, b), "is for cluster")
	c.refused(conn, signed(expired, a, b), "expired")
	c.refused(conn, altered, "does not match")
	c.expect(0, "INVALID", "proposal show refused")

	c.expect(1, "signatures of 2 operators", "node replace 1")
	members := conn.Group(0).ControlPlane().Members()
	successor := members.Nodes[1]
	successor.Key = c.signer("other/node-1").Public()
	if err := conn.Group(0).ControlPlane().Change(c.t.Context(), members.Replace(1, successor), a, nil); err == nil || !strings.Contains(err.Error(), "signatures of 2 operators") {
		c.t.Fatalf("one operator's change: %v", err)
	}
	c.expect(0, members.Nodes[1].Key.String(), "node ls")

	c.check(os.WriteFile(c.path("copy"), slices.Concat([]byte("This is harmless.\n"), admin.ProposalText(&p)), 0o600))
	if strings.Contains(c.expect(0, `Set "max-txn-ops" to "7".`, "proposal show copy"), "harmless") {
		c.t.Error("show prints unsigned text")
	}
	c.expect(1, "is for cluster", "proposal sign p --dir other")
	c.expect(1, "not an operator key", "proposal sign p --dir c/client")
	c.expect(0, `"standing":"current"`, "proposal show p -w json")
	c.expect(0, "1; 2 needed", "proposal sign p")
	c.expect(0, "1; 2 needed", "proposal sign p")
	c.expect(0, "operator-1", "proposal sign copy --dir c/operator-1")
	c.expect(0, "complete", "proposal submit p copy --dir c/operator-2")
	c.expect(0, `"max-txn-ops":"7"`, "config ls -w json")
	c.refused(conn, signed(p, a, b), "already submitted")

	c.expect(1, "already submitted", "proposal sign p --dir c/operator-1")
	c.expect(0, "WARNING: The threshold falls from 2 to 1", "operator threshold 1 --propose stale")

	removal := signed(c.propose("removal", "operator remove operator-2"), a, b)
	c.check(conn.Submit(c.t.Context(), &removal))
	c.refused(conn, signed(p, a, b), "outdated")
	c.expect(1, "is outdated", "proposal sign stale --dir c/operator-1") // its record still ends before the removal
	c.expect(0, "OUTDATED", "proposal show stale")
	next := c.propose("next", "operator threshold 1")
	c.refused(conn, signed(next, a, third), "not an operator")

	const tooFew = "too few nodes: 3 would be active, and a group needs 4"
	c.expect(1, tooFew, "node drain 3 --propose drain")
	next.Command = &directory.SetNodeState{Nodes: []int{3}, State: directory.Draining}
	c.refused(conn, signed(next, a, b), tooFew)
	c.expect(2, "node 1 is at", "node add --force --propose add --address "+members.Nodes[1].Address)

	const secondSeat = `WARNING: The organisation "org-0" gets 2 of the 4 replicas of group 0`
	c.expect(0, secondSeat, "node replace 2 --organisation org-0 --propose seat")
	for _, line := range []string{"show seat", "sign seat", "sign seat --dir c/operator-1", "submit seat --force"} {
		c.expect(0, secondSeat, "proposal "+line)
	}
}
