// Package examples tests the examples as their page shows them: real processes
// on loopback, one of them killed on the way.
package examples

import (
	"bytes"
	"context"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/test/testport"
)

// binaries is the folder with tagma and the examples.
var binaries string

func TestMain(m *testing.M) {
	var err error
	if binaries, err = os.MkdirTemp("", "tagma-examples-"); err != nil {
		log.Fatal(err)
	}
	testenv.RaiseParallelism()
	err = testenv.Build(".", binaries, "./counter", "./ledger", "../cmd/tagma")
	code := 1
	if err == nil {
		code = m.Run()
	} else {
		log.Print(err)
	}
	os.RemoveAll(binaries)
	os.Exit(code)
}

// cluster is four processes of an example.
type cluster struct {
	t      *testing.T
	binary string
	dir    string
	nodes  [4]*exec.Cmd
}

func newCluster(t *testing.T, example string) *cluster {
	t.Helper()
	c := &cluster{t: t, binary: filepath.Join(binaries, example), dir: filepath.Join(t.TempDir(), "cluster")}
	tagma, base := filepath.Join(binaries, "tagma"), fmt.Sprint(testport.Range(t, 4))
	if out, err := exec.Command(tagma, "init", "--dir", c.dir, "--nodes", "4", "--base-port", base).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for id := range c.nodes {
		c.start(id)
	}
	return c
}

func (c *cluster) start(id int) {
	c.t.Helper()
	node := exec.Command(c.binary, "node", filepath.Join(c.dir, fmt.Sprint("node-", id)))
	node.Stderr = os.Stderr
	if err := node.Start(); err != nil {
		c.t.Fatal(err)
	}
	c.nodes[id] = node
	c.t.Cleanup(func() { node.Process.Kill(); node.Wait() })
}

func (c *cluster) kill(id int) {
	c.nodes[id].Process.Kill()
	c.nodes[id].Wait()
}

// run runs the example's own client, again while the nodes are not there yet.
func (c *cluster) run(args ...string) string {
	c.t.Helper()
	for end := time.Now().Add(time.Minute); ; {
		var errors bytes.Buffer
		cmd := exec.Command(c.binary, args...)
		cmd.Stderr = &errors
		out, err := cmd.Output()
		if err == nil {
			return strings.TrimSpace(string(out))
		}
		if time.Now().After(end) || !strings.Contains(errors.String(), "not sent") {
			c.t.Fatalf("%v\n%s", err, errors.String())
		}
	}
}

func TestCounter(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "counter")
	add := func(amount, sum string) {
		t.Helper()
		if got := c.run("add", c.dir, amount); got != sum {
			t.Fatalf("after adding %s it is %s, want %s", amount, got, sum)
		}
	}
	add("5", "5")
	c.kill(0) // the primary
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
	t.Parallel()
	const customers, payments, money = 4, 25, 100
	c := newCluster(t, "ledger")
	for i := range customers {
		c.run("do", c.dir, "pay", "bank", fmt.Sprint("customer", i), fmt.Sprint(money))
	}
	if got := c.run("do", c.dir, "pay", "customer0", "customer1", fmt.Sprint(money+1)); got != "refused: not enough money" {
		t.Fatal(got)
	}
	cl, err := client.Open(client.Options{Dir: c.dir, Timeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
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
	c.kill(0) // the primary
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
