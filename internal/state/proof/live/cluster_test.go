package live

import (
	"context"
	"crypto/ed25519"
	"io"
	"net"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/host"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/planner"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/test/testport"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/wire"
)

func TestMain(m *testing.M) {
	testenv.RaiseParallelism()
	m.Run()
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// lie may change a node's proof, and reports whether to send it.
type lie func(id int, p *control.Proof) bool

// cluster starts with one group, on nodes 0 to 3.
type cluster struct {
	t        *testing.T
	ctx      context.Context
	options  client.Options
	operator auth.Signer
	machine  machine.Machine
	dirs     []string
	nodes    []*node.Node
	lie      atomic.Pointer[lie]
}

func newKey(t *testing.T) (ed25519.PrivateKey, string) {
	_, key, err := ed25519.GenerateKey(nil)
	check(t, err)
	return key, auth.NewSigner(key).Public().String()
}

func newCluster(t *testing.T, size int, m machine.Machine) *cluster {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	t.Cleanup(cancel)
	key, public := newKey(t)
	operator, operatorPublic := newKey(t)
	params := pbft.Defaults()
	params.Quiet = 10
	g := &client.Genesis{Format: client.GenesisFormat, Name: "test", Created: time.Now().Format(time.RFC3339), Demo: true, Protocol: client.NewestProtocol(),
		Clients: []string{public}, Operators: []string{operatorPublic}, Params: client.NewGenesisParams(params),
		Groups: []files.GenesisGroup{{Nodes: []int{0, 1, 2, 3}, Ranges: directory.Everything()}}}
	c := &cluster{t: t, ctx: ctx, options: client.Options{Genesis: g, Key: key, Timeout: time.Minute}, operator: auth.NewSigner(operator), machine: m, nodes: make([]*node.Node, size)}
	keys := make([]ed25519.PrivateKey, size)
	for id := range size {
		keys[id], public = newKey(t)
		g.Nodes, c.dirs = append(g.Nodes, client.GenesisNode{ID: id, Key: public, Address: testport.Address(t)}), append(c.dirs, filepath.Join(t.TempDir(), "node"))
	}
	c.behave(nil)
	for id := range size {
		check(t, node.Create(c.dirs[id], g, id, keys[id]))
		c.start(id)
	}
	return c
}

func (c *cluster) behave(l lie) { c.lie.Store(&l) }

type lyingOutbox struct {
	host.Outbox
	c  *cluster
	id int
}

func (o lyingOutbox) ToClient(key auth.PublicKey, f *wire.Frame) {
	packet, _ := control.Decode(f.Cluster, f)
	p, isProof := packet.Body.(*control.Proof)
	if change := *o.c.lie.Load(); !isProof || change == nil {
		o.Outbox.ToClient(key, f)
	} else if change(o.id, p) {
		o.Outbox.ToClient(key, packet.Frame(f.Cluster))
	}
}

func (c *cluster) start(id int) {
	n, err := node.Start(node.Options{Dir: c.dirs[id], Machine: c.machine,
		Behave: func(_ *pbft.Config, _ int, _ auth.Signer, next host.Outbox, _ func(pbft.Ticks, func())) (host.Outbox, error) {
			return lyingOutbox{next, c, id}, nil
		}})
	check(c.t, err)
	c.nodes[id] = n
	c.t.Cleanup(func() { c.stop(id) })
}

func (c *cluster) stop(id int) {
	if n := c.nodes[id]; n != nil {
		c.nodes[id] = nil
		n.Stop()
		check(c.t, n.Wait())
	}
}

// isolate stops all nodes, and restarts one.
func (c *cluster) isolate(survivor int) {
	c.stop(survivor)
	for id := range c.nodes {
		c.stop(id)
	}
	c.start(survivor)
}

// open returns a client that knows only the genesis.
func (c *cluster) open() *client.Client {
	app, err := client.Open(c.options)
	check(c.t, err)
	c.t.Cleanup(app.Close)
	return app
}

func (c *cluster) await(what string, holds func() bool) {
	c.t.Helper()
	for poll := time.Tick(50 * time.Millisecond); !holds(); <-poll {
		if c.ctx.Err() != nil {
			c.t.Fatal("timed out until ", what)
		}
	}
}

func (c *cluster) put(app *client.Client, key, value string) {
	c.t.Helper()
	_, _, err := app.Put(c.ctx, kv.Put{Key: []byte(key), Value: []byte(value)})
	check(c.t, err)
}

var (
	proofOnly   = client.VerifyOptions{ProofOnly: true}
	withReceipt = client.VerifyOptions{Receipt: true}
)

// expect reads a key; the empty value means that it is absent.
func (c *cluster) expect(app *client.Client, key, value string, o client.VerifyOptions) client.Verification {
	c.t.Helper()
	pair, ok, v, err := app.GetVerified(c.ctx, []byte(key), o)
	if err != nil || ok != (value != "") || string(pair.Value) != value {
		c.t.Fatalf("%s is %q (%v, %+v), want %q", key, pair.Value, err, v.Skipped, value)
	}
	return v
}

// command submits operator commands, and returns the directory once the cluster has settled.
func (c *cluster) command(commands ...directory.Command) (s *directory.Snapshot) {
	c.t.Helper()
	conn, err := admin.Open(c.options)
	check(c.t, err)
	defer conn.Close()
	settled := func() bool {
		s, err = conn.Directory(c.ctx)
		return err == nil && planner.Settled(s)
	}
	c.await("the cluster has settled", settled)
	for _, command := range commands {
		p := &directory.Proposal{Cluster: c.options.Genesis.ID(), Previous: s.Head.LastCommand, Expires: 1 << 62, Command: command}
		p.Sign(c.operator)
		check(c.t, conn.Submit(c.ctx, p))
		c.await(command.String(), settled)
	}
	return s
}

type slowWriter struct{ io.Writer }

func (w slowWriter) Write(b []byte) (int, error) {
	<-time.After(80 * time.Millisecond)
	return w.Writer.Write(b)
}

// distant returns the address of a proxy that delays a node's answers.
func (c *cluster) distant(id int) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(c.t, err)
	c.t.Cleanup(func() { _ = l.Close() })
	address := c.options.Genesis.Nodes[id].Address
	go func() {
		for in, err := l.Accept(); err == nil; in, err = l.Accept() {
			if out, err := net.Dial("tcp", address); err == nil {
				go func() { _, _ = io.Copy(out, in); _ = out.Close() }()
				go func() { _, _ = io.Copy(slowWriter{in}, out); _ = in.Close() }()
			}
		}
	}()
	return l.Addr().String()
}
