package live

import (
	"context"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/planner"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node"
)

func TestMain(m *testing.M) { testcluster.Main(m) }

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
	*testcluster.Cluster
	t       *testing.T
	ctx     context.Context
	machine machine.Machine
	lie     atomic.Pointer[lie]
}

func newCluster(t *testing.T, size int, m machine.Machine) *cluster {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	t.Cleanup(cancel)
	params := message.Defaults()
	params.Quiet = 10
	g := testcluster.Genesis(size)
	g.Demo, g.Params = true, files.NewGenesisParams(params)
	g.Groups = []files.GenesisGroup{{Nodes: []int{0, 1, 2, 3}, Ranges: directory.Everything()}}
	c := &cluster{Cluster: testcluster.Create(t, g), t: t, ctx: ctx, machine: m}
	c.behave(nil)
	for id := range size {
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
	c.Start(id, node.Options{Machine: c.machine,
		Behave: func(_ *message.Config, _ int, _ auth.Signer, next host.Outbox, _ func(message.Ticks, func())) (host.Outbox, error) {
			return lyingOutbox{next, c, id}, nil
		}})
}

// isolate stops all nodes, and restarts one.
func (c *cluster) isolate(survivor int) {
	c.Stop(survivor)
	c.StopAll()
	c.start(survivor)
}

// open returns a client that knows only the genesis.
func (c *cluster) open() *client.Client { return testcluster.Connect(c.t, c.Options) }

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
	conn := testcluster.Admin(c.t, c.Options)
	defer conn.Close()
	settled := func() bool {
		var err error
		s, err = conn.Directory(c.ctx)
		return err == nil && planner.Settled(s)
	}
	testcluster.Until(c.t, "the cluster has settled", settled)
	for _, command := range commands {
		c.Submit(conn, command)
		testcluster.Until(c.t, command.String(), settled)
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
	address := c.Genesis.Nodes[id].Address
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
