package doctor

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"sync"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/test/testport"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/internal/tool/health"
	"github.com/tagma-db/tagma/node"
)

// awaitDiagnosis waits until a pattern matches the status of group 0, followed by the doctor's problems.
func awaitDiagnosis(t *testing.T, conn *admin.Conn, pattern string) {
	t.Helper()
	testcluster.Await(t, func() error {
		s, _, err := conn.View(t.Context())
		if err != nil {
			return err
		}
		status := health.Survey(t.Context(), conn, s, 5*time.Second)
		g := status.Groups[0]
		got := fmt.Sprintf("%s, can lose %d: %s\n%s", g.State, g.CanLose, g.Advice, problems(Diagnose(Facts{Status: status, Demo: true}, DefaultLimits(), "")))
		if !regexp.MustCompile(pattern).MatchString(got) {
			return fmt.Errorf("%s does not match:\n%s", pattern, got)
		}
		return nil
	})
}

func TestMissingLinkIsNamed(t *testing.T) {
	t.Parallel()
	c, closed := testcluster.Create(t, testcluster.Genesis(4)), testport.Address(t)
	for id, addresses := range []map[int]string{nil, {2: closed}, {1: closed}, nil} {
		c.Start(id, node.Options{Addresses: addresses})
	}
	conn := testcluster.Admin(t, c.Options)
	awaitDiagnosis(t, conn, `^degraded, can lose 0: .* nodes 1 and 2 .*\nreachability: the link between nodes 1 and 2 is missing.*\n$`)

	c.Stop(2)
	c.Start(2, node.Options{}) // one connection carries both directions
	awaitDiagnosis(t, conn, `^healthy, can lose 1: \n$`)
}

// The cluster is healthy, and only this host has wrong addresses.
func TestHostThatIsCutOffBlamesItself(t *testing.T) {
	t.Parallel()
	c, closed := testcluster.Start(t, testcluster.Genesis(4), node.Options{}), testport.Address(t)
	o := c.Options
	o.Addresses = map[int]string{1: closed, 2: closed, 3: closed}
	conn := testcluster.Admin(t, o)
	s, _, err := conn.View(t.Context())
	check(t, err)
	testcluster.Await(t, func() error {
		status := health.Survey(t.Context(), conn, s, time.Second)
		g := status.Groups[0]
		got := fmt.Sprintf("%s %v: %s\n%s", g.State, status.Down, g.Advice, problems(Diagnose(Facts{Status: status, Demo: true}, DefaultLimits(), "")))
		if destructive.MatchString(got) {
			t.Fatal(got)
		}
		if !regexp.MustCompile(`^unknown \[\]: .* --via 0.\nreachability: this host cannot reach nodes 1, 2 and 3, .*\n$`).MatchString(got) {
			return errors.New(got)
		}
		return nil
	})
}

func TestNodeWithoutRotationsLeftIsToBeReplaced(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	g := testcluster.Genesis(4)
	g.Renewal = true
	c := testcluster.Start(t, g, node.Options{})
	conn, o := testcluster.Admin(t, c.Options), node.Options{Dir: c.NodeDir(3)}
	loseWAL := func() {
		awaitDiagnosis(t, conn, `^healthy, can lose 1`)
		c.Stop(3)
		check(t, os.RemoveAll(filepath.Join(o.Dir, "log")))
	}
	for range 4 {
		loseWAL()
		check(t, node.Join(t.Context(), o))
		c.Start(3, o)
	}
	loseWAL()
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	running.Go(func() { _ = node.Run(ctx, o) }) // it fails, because it never joins
	awaitDiagnosis(t, conn, `^degraded, .*tagma node replace 3.\nreachability: node 3 .*\(log\); it cannot rejoin: .* rotated its key 4 times.* => tagma node replace 3 .*\n$`)
}

func TestLostWALWithoutAQuorumNeedsARecovery(t *testing.T) {
	f := healthyFacts()
	g := &f.Status.Groups[0]
	g.Replicas[3].Verdict, g.Replicas[3].Cause, g.Replicas[3].Reason = health.Down, health.WALLost, "its WAL is corrupt"
	for state, want := range map[string]string{health.GroupDegraded: "node replace 3", health.GroupNoQuorum: "recover"} {
		g.State = state
		if got := problems(Diagnose(f, DefaultLimits(), "")); !regexp.MustCompile(`^reachability: node 3 .* => tagma ` + want).MatchString(got) {
			t.Errorf("%s: %s", state, got)
		}
	}
}
