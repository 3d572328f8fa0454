//go:build unix

package clitest

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/agent"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/test/testport"
	"github.com/tagma-db/tagma/internal/tool/health"
)

// The prompts of a command.
const (
	connects = 1 // to delegate to a temporary key
	decides  = 1 // to sign a proposal, a genesis or a public part
)

// withoutOperatorKey lists the commands that never use an operator's key, with their subcommands.
// The card's operator must run every other command of the CLI reference.
var withoutOperatorKey = []string{"auth", "backup ls", "backup prune", "bench", "check", "client credentials", "compaction", "completion", "defrag", "del", "demo", "dump",
	"elect", "evidence verify", "gateway", "get", "history", "import", "init", "keygen client", "keygen node", "lease", "load", "lock", "plan", "put",
	"receipt verify", "revert", "role", "sim", "snapshot", "start", "table", "txn", "user", "verify", "version", "watch"}

// card is an SSH agent whose key is on a smart card, with a person who confirms each signature.
type card struct {
	agent.Agent
	t       *testing.T
	delay   time.Duration
	busy    sync.Mutex
	prompts atomic.Int32
}

func (c *card) Sign(key ssh.PublicKey, message []byte) (*ssh.Signature, error) {
	if len(message) > 256 {
		c.t.Errorf("the card was asked for a message of %d bytes", len(message))
		return nil, errors.New("wrong length")
	}
	c.busy.Lock()
	defer c.busy.Unlock()
	c.prompts.Add(1)
	<-time.After(c.delay)
	return c.Agent.Sign(key, message)
}

// cardOperator is the operator "ash". Its commands have no client key unless they name "app".
type cardOperator struct {
	*cluster
	card *card
	ran  *sync.Map // the command lines of all such operators
}

func newCardOperator(t *testing.T, delay time.Duration, ran *sync.Map) *cardOperator {
	o := &cardOperator{withoutAgent(t), &card{Agent: agent.NewKeyring(), t: t, delay: delay}, ran}
	public, private, err := ed25519.GenerateKey(nil)
	o.check(err)
	o.check(o.card.Add(agent.AddedKey{PrivateKey: private}))
	o.check(os.WriteFile(o.path("ash.pub"), sshagent.EncodePublicKey(auth.PublicKey(public)), 0o600))
	short, err := os.MkdirTemp("", "card") // the path of a socket must be short
	o.check(err)
	listener, err := net.Listen("unix", filepath.Join(short, "socket"))
	o.check(err)
	t.Cleanup(func() { o.check(errors.Join(listener.Close(), os.RemoveAll(short))) })
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			go func() { _, _ = agent.ServeAgent(o.card, conn), conn.Close() }() // the command reports a failure
		}
	}()
	o.cli = o.cli.Env("SSH_AUTH_SOCK="+listener.Addr().String(), "TAGMA_DIR=ash")
	o.asks(0, 2, "too long for an SSH agent", "keygen operator ash --ssh-key ash.pub --name "+strings.Repeat("a", 250))
	o.asks(decides, 0, "stays in the SSH agent", "keygen operator ash --ssh-key ash.pub --name ash")
	return o
}

// counting requires a number of prompts while a command line runs.
func (o *cardOperator) counting(prompts int32, line string, run func()) {
	o.t.Helper()
	o.ran.Store(line, true)
	before := o.card.prompts.Load()
	run()
	if got := o.card.prompts.Load() - before; got != prompts {
		o.t.Errorf("%s has caused %d prompts, want %d", line, got, prompts)
	}
}

func (o *cardOperator) asks(prompts int32, code int, says, line string) (out string) {
	o.t.Helper()
	o.counting(prompts, line, func() { out = o.expect(code, says, line) })
	return out
}

// changes runs commands that connect and then sign one proposal.
func (o *cardOperator) changes(lines ...string) {
	o.t.Helper()
	for _, line := range lines {
		o.asks(connects+decides, 0, "", line)
	}
}

// awaitHealth waits with the client's key, which causes no prompt.
func (o *cardOperator) awaitHealth() { o.eventually(0, `"settled":true`, "status -w json --dir app") }

func TestCardOperatorDoesEverything(t *testing.T) {
	testenv.FullTier(t)
	testCardOperator(t, 0)
}

func TestSlowCardOperatorDoesEverything(t *testing.T) {
	testenv.LongTier(t)
	testCardOperator(t, 2*time.Second)
}

func testCardOperator(t *testing.T, delay time.Duration) {
	t.Parallel()
	ran, finished := new(sync.Map), new(atomic.Int32)
	stories := map[string]func(*cardOperator){"groups": (*cardOperator).governAndRecover, "nodes": (*cardOperator).changeNodesAndRebuild}
	for name, story := range stories {
		t.Run(name, func(t *testing.T) {
			story(newCardOperator(t, delay, ran))
			if int(finished.Add(1)) == len(stories) {
				requireEveryCommand(t, ran)
			}
		})
	}
}

// requireEveryCommand compares the command lines that have run with the CLI reference, which is generated.
func requireEveryCommand(t *testing.T, ran *sync.Map) {
	reference, err := os.ReadFile("../../../../docs/reference/cli.md")
	if err != nil {
		t.Fatal(err)
	}
	startsWith := func(line, command string) bool { return strings.HasPrefix(line+" ", command+" ") }
	headings := regexp.MustCompile(`(?m)^#+ tagma (.+)$`).FindAllStringSubmatch(string(reference), -1)
	if len(headings) < len(withoutOperatorKey) {
		t.Fatalf("the CLI reference has only %d commands", len(headings))
	}
	for _, heading := range headings {
		covered := slices.ContainsFunc(withoutOperatorKey, func(exempt string) bool { return startsWith(heading[1], exempt) })
		for line := range ran.Range {
			covered = covered || startsWith(line.(string), heading[1])
		}
		if !covered {
			t.Errorf("no operator with a card runs `tagma %s`; add it to this test, or to withoutOperatorKey", heading[1])
		}
	}
}

// governAndRecover starts with six nodes, in groups of four.
func (o *cardOperator) governAndRecover() {
	o.foundWith(6, "--group-size 4 --set rebalance=off", "ash")
	o.awaitHealth()
	o.asks(decides, 0, "complete", "client add --out archiver --rights backup --dir app --operator ash")
	o.expect(0, "", "table create big --shards 2 --dir app")
	large := strings.Repeat("x", 400<<10)
	for i := range 4 {
		o.cli.Stdin(large).Output("put", fmt.Sprint("k", i), "--table", "big", "--dir", "app")
	}
	o.expect(0, "", "backup old --dir archiver")
	o.changes("config set view-timeout 2s")
	o.asks(connects, 0, "protocol version 9 is in force", "upgrade")

	o.asks(connects, 0, "", "backup saved")
	o.asks(connects+decides, 0, "restored table", "restore old --table big --as copy --dir app --operator ash")
	o.asks(connects+decides, 0, "restored keyspace", "restore saved --keyspace default --as back")
	if !strings.Contains(o.cli.Output("get", "k3", "--table", "copy", "--dir", "app"), large) {
		o.t.Error("the restored table lacks a value")
	}
	o.expect(0, "value", "get key --keyspace back --dir app")
	o.look()
	o.govern()

	root := decode[files.Genesis](o.cluster, o.read("public/genesis.json")).Groups[0].Nodes
	lost := slices.DeleteFunc([]int{0, 1, 2, 3, 4, 5}, func(id int) bool { return slices.Contains(root, id) })
	o.awaitHealth()
	o.Stop(lost...)
	o.changes(fmt.Sprintf("recover --destroyed %d,%d --yes", lost[0], lost[1]))
	o.expect(0, "value", "get key --keyspace proposed --dir app")
}

// look runs the commands that change nothing.
func (o *cardOperator) look() {
	for _, line := range []string{"node ls", "group ls", "client ls", "operator ls", "config ls", "keyspace ls", "keyspace describe default", "events",
		"evidence ls", "receipt anchor anchor.json", "debug zip debug.zip", "recover", "keyspace ls --via 1"} {
		o.asks(connects, 0, "", line)
	}
	o.asks(connects, 1, "", "evidence show 3f2a")
	o.asks(connects, 0, "no signed evidence", "evidence export incident")
	testcluster.Await(o.t, func() (err error) { // a loaded machine can make a node look slow
		o.counting(connects, "status", func() { _, err = o.run(0, "healthy", "status") })
		return err
	})
	o.asks(connects, 4, "single point of failure", "doctor") // all nodes share a host
	o.asks(0, 0, "ok: operator", "config check ash")
	o.asks(0, 0, "", "config explain")
	o.asks(0, 0, "", "adopt public/genesis.json ash --dry-run")
	o.counting(connects, "console", func() { o.cli.Start("console", "--listen", "127.0.0.1:0").Stdout.Find("ready") })
}

// govern changes clients, keyspaces and operators, and restores a keyspace at a threshold of two.
func (o *cardOperator) govern() {
	o.changes("config set login-ttl 8h --via 0", "client add --out gone", "client revoke gone", "keyspace reset-access back", "keyspace delete back --yes",
		"config set move-page-bytes 256")
	o.cli.Stdin(strings.Repeat("x", 1_000_000)).Output("put", "filler", "--keyspace", "slow", "--dir", "app")
	owner := decode[struct{ Group int }](o.cluster, o.expect(0, "", "keyspace describe slow -w json --dir app")).Group
	o.changes(fmt.Sprint("keyspace move slow ", 1-min(owner, 1)))
	moves := decode[struct{ Moves []health.Move }](o.cluster, o.expect(0, "", "group ls -w json --dir app")).Moves
	if len(moves) != 1 {
		o.t.Fatalf("the moves are %+v", moves)
	}
	o.changes(fmt.Sprint("move cancel ", moves[0].Move))

	o.expect(0, "", "keygen operator oak --name oak")
	o.changes("operator add oak", "operator threshold 2")
	o.expect(0, "", "adopt ash/genesis.json oak --join")
	sign := func(file string) {
		o.asks(decides, 0, "added the signature", "proposal sign "+file)
		o.asks(0, 0, "2; 2 needed", "proposal sign "+file+" --dir oak")
	}
	const restore = "restore saved --keyspace default --as proposed "
	o.asks(connects, 0, "wrote", restore+"--restore-access --propose restore.txt")
	sign("restore.txt")
	o.asks(connects, 0, "restored", restore+"--proposal restore.txt")
	o.asks(connects, 0, "", "operator remove oak --threshold 1 --propose remove.txt")
	o.asks(connects, 0, "current", "proposal show remove.txt")
	sign("remove.txt")
	o.asks(connects, 0, "complete", "proposal submit remove.txt")
}

// changeNodesAndRebuild starts with two nodes, in groups of one.
func (o *cardOperator) changeNodesAndRebuild() {
	o.foundWith(2, "--group-size 1 --set rebalance=off", "ash")
	o.awaitHealth()
	o.asks(connects, 0, "", "backup saved")
	groups := decode[files.Genesis](o.cluster, o.read("public/genesis.json")).Groups
	kept := groups[0].Nodes[0]
	lost := 1 - kept
	o.Stop(lost)
	for id, g := range groups {
		if g.Nodes[0] == lost {
			o.changes(fmt.Sprint("recover condemn ", id),
				fmt.Sprintf("recover group %d --backup saved --destroyed %d --members %d --seed c/node-%[3]d --accept-loss --wait", id, lost, kept))
		}
	}
	o.changes(fmt.Sprintf("node replace %d --out c/node-2", lost), "node add --out c/node-3 --address "+testport.Address(o.t))
	o.Start(2, o.binary)
	o.Start(3, o.binary)
	o.eventually(0, "", "group resize 3 --propose ready.txt --dir app") // once all three nodes are active
	o.awaitHealth()
	o.changes("node set 2 --capacity 2", "node drain 2 --wait", "node remove 2 --wait", "group resize 2 --wait")
	o.asks(connects, 0, "", "backup later")

	o.Stop(kept, 2) // the removed node stops by itself
	o.asks(decides, 0, "", fmt.Sprintf("recover quorum --from c/node-%d --dir d --operator ash --yes", kept))
	o.asks(decides, 0, "", fmt.Sprintf("migrate --from c/node-%d --from c/node-2 --dir m --operator ash", kept))
	o.asks(decides, 0, "", "restore later --dir e --operator ash")
	o.startSuccessor("e", 2)
	if out := o.asks(2*connects, 0, "", "node ls"); strings.Contains(out, "no node answers") { // it connects to the old cluster, and follows to the new one
		o.t.Errorf("the command has given up during a prompt: %s", out)
	}
	o.changes("config set login-ttl 8h")
}
