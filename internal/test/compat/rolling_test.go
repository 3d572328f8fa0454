//go:build scaleout

package compat

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/test/platform"
	"github.com/tagma-db/tagma/internal/test/testcluster"
)

// TestRollingUpgradeOfGroups follows docs/operating/upgrade.md on a cluster of the last release with two operators.
// While the nodes get this build, that release's clients keep writing, reading and watching, and gateways of both
// builds share the keys of etcd's API and the items of DynamoDB's. Then the programs are updated, and keep
// running while the newest protocol is enabled. No call may fail. `make upgrade` runs it.
func TestRollingUpgradeOfGroups(t *testing.T) {
	binary := NewestRelease.Binary(t)
	nodes, err := strconv.Atoi(cmp.Or(os.Getenv("UPGRADE_NODES"), "12"))
	check(t, err)
	c := foundReleased(t, binary, nodes)
	released := *c
	released.tagma = binary
	released.run("table", "create", "orders", "--shards", strconv.Itoa(nodes))
	// Until the update, only the release touches client-1. The commands share their directory with this build.
	gateway := startGateway(t, binary, filepath.Join(c.Dir, "client-1"), "orders")
	all := loads{gateway, startCommands(t, binary, c.Dir), c.startEtcdLoad(binary), c.startItemLoad(binary), c.startKubernetesLoad(binary)}
	transactions := startTransactions(t, binary, c.Dir) // too slow to wait for after each step
	verifyWatcher, began := gateway.watch(t), time.Now()
	progress := func(after string) {
		t.Helper()
		all.awaitProgress(t)
		t.Logf("%v: %s", time.Since(began).Round(time.Second), after)
	}
	table, err := connect(t, c.Dir, "default").Table(t.Context(), "orders")
	check(t, err)

	c.replaceBinaries(nodes, gateway, table.Keyspaces()[0])
	progress("replaced every binary, and moved a shard while both builds ran")
	c.rollBackAndForward(binary, NewestRelease.Protocol(), gateway)
	progress("took a killed and a stopped node back to the release, and forward again")
	checkReleasedLogins(t, c, binary)
	released.moveAway("load")
	receipt := checkWithBothTools(t, c, &released)
	progress("used the release's tools")

	gateway.stop()
	verifyWatcher()
	append(all, transactions).update(c.tagma)
	verifyWatcher = gateway.watch(t)
	progress("updated the programs and gateways")
	commandFails(t, "--propose", c.tagma, "upgrade", "--dir", c.Dir, "--yes")
	c.upgrade()
	progress("enabled the newest protocol")

	c.moveAway("kubernetes")
	c.moveAway(table.Keyspaces()[1])
	progress("moved a keyspace and a shard")
	c.Stop(0)
	refusedUntouched(t, fmt.Sprint("protocol version ", client.NewestProtocol()), binary, c.NodeDir(0))
	c.Start(0, c.tagma)
	progress("restarted a node")

	append(all, transactions).stopAndVerify(t)
	verifyWatcher()
	output(t, c.Dir, c.tagma, "receipt", "verify", receipt, "--genesis", "client/genesis.json")
	c.awaitHealth(client.NewestProtocol())
	c.requireNoEvidence()

	c.followREADME()
	append(all[:len(all)-1], transactions).stopAndVerify(t) // nothing has renewed the lease of the last
}

// replaceBinaries restarts each node with this build, and moves a keyspace halfway.
func (c *operated) replaceBinaries(nodes int, load *keyLoad, keyspace string) {
	version := NewestRelease.Protocol()
	for id := range nodes {
		if id == nodes/2 {
			c.moveAway(keyspace)
		}
		if id == nodes-1 {
			commandFails(c.t, fmt.Sprintf("node %d supports only protocol version %d", id, version),
				c.tagma, "upgrade", "--dir", c.Dir, "--propose", filepath.Join(c.t.TempDir(), "early"))
		}
		c.Stop(id)
		load.awaitProgress(c.t)
		c.Start(id, c.tagma)
		c.awaitHealth(version)
	}
}

// followREADME runs the README's commands with this cluster in the place of the demo. As there, node 2 lies
// while a client keeps writing, and the commands end once the cluster has removed it.
func (c *operated) followREADME() {
	blocks, err := platform.CodeBlocks(os.DirFS(testcluster.Source(c.t)), "README.md")
	check(c.t, err)
	first := func(fence string) string { // the second plain block needs etcdctl
		return blocks[slices.IndexFunc(blocks, func(b platform.Block) bool { return b.Fence == fence })].Text
	}
	c.Stop(2)
	c.Start(2, c.tagma, "--byzantine", "lie")
	c.run("table", "create", "demo", "--shards", "12") // so that the liar's groups have writes
	writes := startGateway(c.t, c.tagma, filepath.Join(c.Dir, "client-1"), "demo")
	shell := testcluster.NewCLI(c.t, "timeout", "TAGMA_DIR="+c.Dir, "TAGMA_TIMEOUT=1m", "PATH="+filepath.Dir(c.tagma)+":"+os.Getenv("PATH"))
	shell.Expect(0, "OK\ngreeting\nhello\n", "4m", "bash", "-ec", first("sh"))
	shell.Expect(4, "it has no replica left", "4m", "bash", "-ec", first("sh exit=4"))
	writes.stopAndVerify(c.t)
	c.followREADMEThroughAPIs()
}

// followREADMEThroughAPIs makes the calls of the README's `etcdctl get` and `aws dynamodb create-table`.
func (c *operated) followREADMEThroughAPIs() {
	reply, err := pb.NewKVClient(c.etcdGateway(c.tagma, "client", "default")).Range(c.t.Context(), &pb.RangeRequest{Key: []byte("greeting")})
	check(c.t, err)
	if len(reply.Kvs) != 1 || string(reply.Kvs[0].Value) != "hello" {
		c.t.Errorf("etcd's API finds %v", reply.Kvs)
	}
	c.dynamoGateway(c.tagma, "client").expect("CreateTable", `{"TableName":"orders","BillingMode":"PAY_PER_REQUEST",
		"AttributeDefinitions":[{"AttributeName":"id","AttributeType":"S"}],"KeySchema":[{"AttributeName":"id","KeyType":"HASH"}]}`, `"TableName":"orders"`)
}

func (c *operated) rollBackAndForward(released string, version int, load *keyLoad) {
	for id, stop := range []func(...int){c.Kill, c.Stop} {
		for _, tagma := range []string{released, c.tagma} {
			stop(id)
			c.Start(id, tagma)
			c.awaitHealth(version)
			load.awaitProgress(c.t)
		}
	}
}

// checkWithBothTools requires that the commands of both builds accept a receipt and find no fault. It returns the receipt's path.
func checkWithBothTools(t *testing.T, c, released *operated) (receipt string) {
	receipt = filepath.Join(t.TempDir(), "receipt.json")
	released.run("get", loadKey(1), "--keyspace", "load", "--verified", "--receipt", receipt)
	for _, tool := range []*operated{c, released} {
		output(t, c.Dir, tool.tagma, "receipt", "verify", receipt, "--genesis", "client/genesis.json")
		tool.awaitHealth(NewestRelease.Protocol())
		tool.requireNoEvidence()
	}
	return receipt
}

// transactionLoad writes each key to a table and to the keyspace "journal" in one transaction.
type transactionLoad struct {
	keyLoad
	dir string
}

func startTransactions(t *testing.T, tagma, dir string) *transactionLoad {
	l := &transactionLoad{dir: dir}
	l.flags = []string{"--dir", dir, "--table", "entries"}
	output(t, "", tagma, "table", "create", "entries", "--dir", dir, "--timeout", "1m")
	l.startWith(t, tagma, time.Second, func(string) putAndGet { return l.write })
	return l
}

func (l *transactionLoad) write(key string) (string, error) {
	txn := fmt.Sprintf("\nput %[1]s %[1]s\nput %[1]s %[1]s --keyspace journal\n\n", key)
	if err := l.cli.Stdin(txn).Run(l.args("txn")...).Err(); err != nil {
		return "", err
	}
	value, err := l.run("get", key, "--print-value-only")
	return strings.TrimSpace(value), err
}

func (l *transactionLoad) stopAndVerify(t *testing.T) {
	t.Helper()
	l.stop()
	for _, place := range []string{"--table=entries", "--keyspace=journal"} {
		l.flags = []string{"--dir", l.dir, place}
		l.keyLoad.stopAndVerify(t)
	}
}

func foundReleased(t *testing.T, tagma string, nodes int) *operated {
	c := testcluster.NewCLI(t, tagma).Init(filepath.Join(t.TempDir(), "cluster"), nodes, "--group-size", "4", "--operators", "2", "--threshold", "2", "--clients", "2", "--demo")
	c.StartAll(tagma)
	return operate(t, c)
}

func (c *operated) upgrade() {
	c.t.Helper()
	c.govern("upgrade")
	c.run("upgrade", "--yes")
	c.awaitHealth(client.NewestProtocol())
}

// moveAway moves a keyspace to the next group, and waits until the source has cleaned up.
func (c *operated) moveAway(keyspace string) {
	c.t.Helper()
	s := c.await("idle groups", noneBusy)
	groups := s.LiveGroups()
	target := groups[(slices.Index(groups, s.Owner([]byte(keyspace)))+1)%len(groups)].ID
	c.govern("keyspace", "move", keyspace, fmt.Sprint(target))
	c.await("the move of "+keyspace, func(s *directory.Snapshot) bool { return s.Owner([]byte(keyspace)).ID == target && noneBusy(s) })
}

// startGateway uses a table through a gateway, which keeps its sessions and routes until an update.
func startGateway(t *testing.T, tagma, dir, table string) *keyLoad {
	l := &keyLoad{flags: []string{"--dir", dir, "--table", table}}
	l.startWith(t, tagma, 100*time.Millisecond, func(string) putAndGet { return throughGateway(t, l.cli, dir, table) })
	return l
}

func throughGateway(t *testing.T, cli testcluster.CLI, dir, table string) putAndGet {
	address, _ := cli.Gateway("--dir", dir, "--timeout", "1m")
	call := func(method, path, body string) (string, error) {
		request, err := http.NewRequest(method, "http://"+address+path, strings.NewReader(body))
		if err != nil {
			return "", err
		}
		response, err := (&http.Client{Timeout: 2 * time.Minute}).Do(request)
		if err != nil {
			return "", err
		}
		answer, err := io.ReadAll(response.Body)
		if response.StatusCode/100 != 2 {
			err = fmt.Errorf("%s %s: %s", method, path, response.Status)
		}
		return string(answer), errors.Join(err, response.Body.Close())
	}
	testcluster.Await(t, func() error {
		_, err := call("GET", "/livez", "")
		return err
	})
	return func(key string) (string, error) {
		path := "/v1/keys/" + key + "?table=" + table
		if answer, err := call("PUT", path, key); err != nil {
			return answer, err
		}
		return call("GET", path, "")
	}
}

// watch starts a watcher. Once the load has stopped, verify requires that it saw each write once.
func (l *keyLoad) watch(t *testing.T) (verify func()) {
	events := l.cli.Start(l.args("watch", "k", "--prefix", "--rev", "1")...).Stdout
	return func() {
		t.Helper()
		testcluster.Await(t, func() error {
			text := events.String()
			for i := range l.written.Load() {
				if times := strings.Count(text, "PUT\n"+loadKey(i+1)+"\n"); times != 1 {
					return fmt.Errorf("the watcher saw key %s %d times", loadKey(i+1), times)
				}
			}
			return nil
		})
	}
}
