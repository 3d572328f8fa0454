package clitest

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/tool/health"
)

// testGroups has a liar whose node ID, 4, is not the number of any seat.
func testGroups(c *cluster) {
	c.found(5, "--group-size 4 --demo --set rebalance=off --set remove-liars=off", "--byzantine", "lie")
	c.check(os.CopyFS(c.path("auditor"), os.DirFS(c.path("c/operator"))))
	var status health.Report
	testcluster.Await(c.t, func() error {
		status = decode[health.Report](c, c.eventually(4, `"groups"`, "status -w json --dir c/operator"))
		for _, g := range status.Groups {
			for _, r := range g.Replicas {
				if r.ID == 4 && r.Verdict != health.Lying || r.ID != 4 && r.Verdict != health.OK {
					return fmt.Errorf("group %d: %+v", g.Group, r)
				}
			}
		}
		return nil
	})
	c.eventually(4, "node 4 at "+status.Nodes[4].Address+" is lying", "status")
	for line := range strings.Lines(c.awaitEvidence(" proven\n")) { // which is not the proof of a conviction
		if strings.HasSuffix(line, " proven\n") {
			c.eventually(0, "against replica 4", "evidence show --out item "+strings.Fields(line)[0])
			break
		}
	}
	c.expect(0, "proven: replica 4", "evidence verify item --dir auditor")
	c.eventually(0, "tagma evidence verify incident/*.evidence --dir incident", "evidence export incident")
	c.expect(1, "name a new directory", "evidence export incident")
	c.expect(0, "", "init --nodes 5 --group-size 4 --dir other")
	c.expect(4, "another cluster", "evidence verify item --dir other")
	c.expect(0, status.Nodes[4].Address, "upgrade")
	c.expect(1, "no proposal was written", "upgrade --propose upgrade.txt")
	c.eventually(1, "node 4 is lying", "node replace 0")
	c.expect(1, "too few nodes", "node drain 3 4 --force")
	c.expect(1, "use `tagma node replace 3`", "node remove 3 4 --force")
	c.Stop(4)
	c.eventually(0, "is replaced", "node replace 4 --out c/node-5")
	c.Start(5, c.binary)
	c.eventually(0, `"settled":true`, "status -w json")
	c.expect(4, "NOT PROVEN: the signatures are valid under the key that the accused had then", "evidence verify item")
	c.expect(0, "proven: replica 4", "evidence verify item --dir incident")
	testKeyspaces(c, len(status.Groups))

	c.Stop(0, 1)
	testcluster.Await(c.t, func() error {
		groups := decode[health.Report](c, c.eventually(4, "no quorum", "status -w json --timeout 2s")).Groups
		if len(groups) != len(status.Groups) || !slices.ContainsFunc(groups, func(g health.Group) bool { return len(g.Faulty()) == 1 }) {
			return fmt.Errorf("without group 0, no other group is seen to work: %+v", groups)
		}
		return nil
	})
}

// awaitEvidence returns the output of `evidence ls` once it has a text. A liar
// that is late for a checkpoint never signs it, so status has every group order more slots,
// with pauses in which the groups go idle and checkpoint them.
func (c *cluster) awaitEvidence(text string) (out string) {
	ordered := time.Now()
	testcluster.Await(c.t, func() (err error) {
		if out, err = c.run(0, text, "evidence ls"); err != nil && time.Since(ordered) > 3*time.Second {
			c.expect(4, "", "status")
			ordered = time.Now()
		}
		return err
	})
	return out
}

func testKeyspaces(c *cluster, groups int) {
	type keyspace struct{ Group, Bytes int }
	c.expect(0, "complete", "client add --out app --keyspaces app/*")
	c.expect(0, "OK", "put key mine --keyspace app/1 --dir app")
	if strings.Contains(c.expect(0, "app/1", "keyspace ls --dir app"), "default") {
		c.t.Error("a confined client sees another keyspace")
	}
	c.expect(1, "not visible", "keyspace describe default --dir app")
	c.expect(0, "complete", "client add app --read-only --keyspaces *")
	c.eventually(0, "value", "get key --dir app")
	want := decode[keyspace](c, c.expect(0, "", "keyspace describe app/1 -w json"))
	want.Group = (want.Group + 1) % groups
	c.expect(0, "complete", fmt.Sprint("keyspace move app/1 --wait ", want.Group))
	if got := decode[keyspace](c, c.expect(0, "", "keyspace describe app/1 -w json")); got != want || got.Bytes == 0 {
		c.t.Errorf("after the move: %+v, want %+v", got, want)
	}
	c.expect(0, "mine", "get key --keyspace app/1 --dir app")
	testCancelMove(c, (want.Group+1)%groups)
	c.expect(0, "complete", "client revoke app")
	c.expect(0, "in force in all groups", "client ls")
	c.expect(1, "permission denied", "get key --keyspace app/1 --dir app")
	c.expect(2, "--yes", "keyspace delete app/1")
	c.expect(0, "complete", "keyspace delete app/1 --yes")
	if strings.Contains(c.expect(0, "default", "keyspace ls"), "app/1") {
		c.t.Error("a deleted keyspace is listed")
	}
}
