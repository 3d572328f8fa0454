// Package examples tests the examples as their page shows them: real processes
// on loopback, one of them killed on the way.
package examples

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

func TestMain(m *testing.M) { testcluster.Main(m) }

// cluster is four processes of an example.
type cluster struct {
	*testcluster.Processes
	t       *testing.T
	example testcluster.CLI
	node    string // its command that runs a node
}

func newCluster(t *testing.T, example, node string) *cluster {
	t.Helper()
	nodes := testcluster.NewCLI(t, testcluster.Tagma(t)).Init(filepath.Join(t.TempDir(), "cluster"), 4)
	c := &cluster{nodes, t, testcluster.NewCLI(t, testcluster.Program(t, "examples/"+example)), node}
	for id := range 4 {
		c.start(id)
	}
	return c
}

func (c *cluster) start(id int) { c.StartCommand(id, c.example.Command(c.node, c.NodeDir(id))) }

// run runs the example's own client once.
func (c *cluster) run(args ...string) string {
	c.t.Helper()
	return strings.TrimSpace(c.example.Output(args...))
}

// awaitService waits until the nodes answer a call that changes nothing. A start or a view change can
// outlast the client's timeout, and a write that has timed out cannot be repeated.
func (c *cluster) awaitService(args ...string) {
	c.t.Helper()
	testcluster.Await(c.t, func() error { return c.example.Run(args...).Err() })
}

func TestCounter(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "counter", "node")
	add := func(amount, sum string) {
		t.Helper()
		if got := c.run("add", c.Dir, amount); got != sum {
			t.Fatalf("after adding %s it is %s, want %s", amount, got, sum)
		}
	}
	c.awaitService("add", c.Dir, "0")
	add("5", "5")
	c.Kill(0) // the primary
	c.awaitService("add", c.Dir, "0")
	add("7", "12")
	add("0", "12")
}

// sum adds up the answer to balances.
func sum(t *testing.T, answer []byte) (all, customers int) {
	t.Helper()
	for line := range strings.Lines(string(answer)) {
		var account string
		var amount int
		if _, err := fmt.Sscan(line, &account, &amount); err != nil {
			t.Errorf("%q: %v", line, err)
		}
		if all += amount; account != "bank" {
			customers += amount
			if amount < 0 {
				t.Errorf("%s owes money", account)
			}
		}
	}
	return all, customers
}

// TestLedger: customers pay each other while the primary is killed and comes
// back. The sum stays what it was, and in the end all four replicas agree.
func TestLedger(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	const customers, payments, money = 4, 25, 100
	c := newCluster(t, "ledger", "start")
	c.awaitService("do", c.Dir, "balances")
	for i := range customers {
		c.run("do", c.Dir, "pay", "bank", fmt.Sprint("customer", i), fmt.Sprint(money))
	}
	if got := c.run("do", c.Dir, "pay", "customer0", "customer1", fmt.Sprint(money+1)); got != "refused: not enough money" {
		t.Fatal(got)
	}
	cl := testcluster.Connect(t, client.Options{Dir: c.Dir})
	paid := make(chan int, customers)
	for i := range customers {
		go func() {
			for n := range payments {
				for _, op := range []string{fmt.Sprintf("pay customer%d customer%d %d", i, (i+n)%customers, n), "balances"} {
					answer, err := cl.Do(context.Background(), []byte(op))
					if err != nil {
						t.Error(err)
					} else if op == "balances" {
						if all, theirs := sum(t, answer); all != 0 || theirs != customers*money {
							t.Errorf("the sum is %d, of customers %d", all, theirs)
						}
					}
				}
				if n == payments/4 {
					paid <- i
				}
			}
			paid <- i
		}()
	}
	<-paid
	c.Kill(0) // the primary
	for range 2*customers - 1 {
		<-paid
	}
	c.start(0)
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for agreed := 0; agreed < 4; { // the one that was away has to catch up
		if ctx.Err() != nil {
			t.Fatal("the replicas do not agree")
		}
		agreed = 0
		answers := cl.Survey(ctx, []byte("balances"))[0]
		for _, a := range answers {
			if a.Reply != nil && answers[1].Reply != nil && a.Reply.Digest == answers[1].Reply.Digest {
				agreed++
			}
		}
	}
}
