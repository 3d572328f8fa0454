package live

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"reflect"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/gateway"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/route"
	"github.com/tagma-db/tagma/internal/state/proof"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

func gather(whole *kv.RangeReply) func(kv.RangeReply, int64) error {
	return func(page kv.RangeReply, _ int64) error {
		whole.KVs, whole.Count, whole.More = append(whole.KVs, page.KVs...), whole.Count+page.Count, page.More
		return nil
	}
}

// awaitProof waits until a node has proven a key, and returns that node.
func (c *cluster) awaitProof(app *client.Client, key, value string) int {
	c.t.Helper()
	return c.expect(app, key, value, withReceipt).Node
}

func TestOneRestartedReplicaServesAFreshClient(t *testing.T) {
	c := newCluster(t, 4, nil)
	app, all := c.open(), kv.Prefix([]byte("k"))
	table, err := app.CreateTable(c.ctx, "orders", client.TableOptions{})
	check(t, err)
	_, _, err = table.Put(c.ctx, kv.Put{Key: []byte("ann"), Value: []byte("book")})
	check(t, err)
	for batch := range 3 {
		var txn kv.Txn
		for i := range 100 {
			txn.Then = append(txn.Then, kv.Put{Key: fmt.Appendf(nil, "k%02d/%d", i, batch), Value: bytes.Repeat([]byte{byte(3 * i)}, 1+6*i)})
		}
		_, _, err := app.Txn(c.ctx, txn)
		check(t, err)
	}
	_, _, err = app.Delete(c.ctx, kv.DeleteRange{Interval: kv.Prefix([]byte("k1"))})
	check(t, err)
	c.put(app, "k large", string(make([]byte, 200<<10)))
	c.put(app, "greeting", "hello")
	ops := []kv.Range{{Interval: all}, {Interval: all, Limit: 7}, {Interval: all, Revision: 2}, {Interval: all, CountOnly: true}, {Interval: all, Descending: true, Limit: 200},
		{Interval: all, Descending: true}}
	want := make([]kv.RangeReply, len(ops))
	for i, op := range ops {
		check(t, app.Pages(c.ctx, op, gather(&want[i])))
	}
	survivor := c.awaitProof(app, "greeting", "hello")
	c.isolate(survivor)

	fresh := c.open()
	if v := c.expect(fresh, "greeting", "hello", client.VerifyOptions{}); !v.Proven || v.Node != survivor || v.Revision != 7 || v.ProofBytes > 6000 {
		t.Errorf("got %+v from node %d", v, survivor)
	}
	table, err = fresh.TableVerified(c.ctx, "orders", proofOnly)
	check(t, err)
	shard, err := table.Route(kv.Interval{Key: []byte("ann")})
	check(t, err)
	c.expect(shard, "ann", "book", proofOnly)
	c.expect(fresh, "absent", "", proofOnly)
	c.expect(fresh.Keyspace("unused"), "greeting", "", proofOnly)
	for i, op := range ops {
		var got kv.RangeReply
		o := client.VerifyOptions{ProofOnly: true, Receipt: op.Limit == 0 && !op.CountOnly}
		v, err := fresh.PagesVerified(c.ctx, op, o, gather(&got))
		if check(t, err); !reflect.DeepEqual(got, want[i]) {
			t.Errorf("%+v differs from the quorum's answer", op)
		}
		if !o.Receipt {
			continue
		}
		r, err := client.VerifyReceipt(c.Genesis, v.Receipt, nil)
		if check(t, err); !reflect.DeepEqual(r.Reply, got) {
			t.Errorf("%+v differs from its receipt", op)
		}
		wantOneLineage(t, v.Receipt)
	}
	if _, _, _, err := fresh.GetVerified(c.ctx, []byte("greeting"), client.VerifyOptions{ProofOnly: true, MaxAge: time.Nanosecond}); !errors.Is(err, client.ErrNoProof) {
		t.Errorf("a state older than allowed: %v", err)
	}
}

// wantOneLineage checks a receipt whose pages were all certified in one epoch.
func wantOneLineage(t *testing.T, receipt []byte) {
	t.Helper()
	var file struct{ Proof []byte }
	var r proof.Receipt
	check(t, json.Unmarshal(receipt, &file))
	check(t, codec.Decode(file.Proof, &r))
	if slices.ContainsFunc(r.Pages[1:], func(p proof.Page) bool { return p.Lineage != nil }) {
		t.Errorf("a receipt of %d pages repeats its lineage", len(r.Pages))
	}
}

// replayLater records a key's proof, and returns a lie that answers with it.
func (c *cluster) replayLater(app *client.Client, key, value string) lie {
	var proofs [8]atomic.Pointer[control.Proof]
	c.behave(func(id int, p *control.Proof) bool { proofs[id].Store(p); return true })
	old := *proofs[c.awaitProof(app, key, value)].Load()
	return func(_ int, p *control.Proof) bool { *p = old; return true }
}

func TestNearestReplicaIsPreferredUntilItFails(t *testing.T) {
	const near = 2
	c := newCluster(t, 4, nil)
	writer := c.open()
	c.put(writer, "k", "first")
	replay := c.replayLater(writer, "k", "first")
	c.Options.Addresses = map[int]string{0: c.distant(0), 1: c.distant(1), 3: c.distant(3)}
	for _, silent := range []bool{true, false} {
		app := c.open()
		_, _, err := app.Range(c.ctx, kv.Range{Interval: kv.Interval{Key: []byte("k")}})
		check(t, err)
		read := func() client.Verification { return c.expect(app, "k", "first", client.VerifyOptions{}) }
		c.behave(nil)
		testcluster.Until(c.t, "the nearest replica answers", func() bool { return read().Node == near })
		c.behave(func(id int, p *control.Proof) bool {
			if id == near {
				p.Body = bytes.ReplaceAll(p.Body, []byte("first"), []byte("false"))
			}
			return id != near || !silent
		})
		testcluster.Until(c.t, "it is reported", func() bool {
			return slices.ContainsFunc(read().Skipped, func(s client.SkippedReplica) bool { return s.Node == near && s.Invalid != silent })
		})
		testcluster.Until(c.t, "it is avoided", func() bool { v := read(); return v.Proven && len(v.Skipped) == 0 })
		if got := app.Suspects(); slices.Equal(got, []int{near}) == silent {
			t.Errorf("silent: %t, suspects: %v", silent, got)
		}
	}

	c.Options.Addresses = nil
	c.behave(replay)
	c.put(writer, "k", "second")
	if c.expect(writer, "k", "second", client.VerifyOptions{}).Proven || c.expect(c.open(), "k", "second", client.VerifyOptions{MaxAge: time.Millisecond}).Proven {
		t.Error("a quorum read is reported as proven")
	}
	c.behave(nil)
	c.expect(c.open(), "k", "second", client.VerifyOptions{MaxAge: time.Millisecond, Receipt: true})
}

func TestAwaitCheckpoint(t *testing.T) {
	c := newCluster(t, 4, nil)
	writer, reader := c.open(), c.open()
	c.put(writer, "k", "first")
	c.awaitProof(writer, "k", "first")
	c.put(writer, "k", "second")
	_, _, err := writer.Get(c.ctx, []byte("k")) // the put may return before any replica has executed it
	check(t, err)
	c.behave(func(_ int, p *control.Proof) bool { return p.Newest == 3 || replaceByBusy(p) }) // leaves out laggards
	testcluster.Until(c.t, "all links are up", func() bool {
		return !slices.ContainsFunc(reader.Probe(c.ctx), func(p client.Probe) bool { return !p.Connected })
	})
	c.expect(reader, "k", "second", client.VerifyOptions{ProofOnly: true, AwaitCheckpoint: time.Minute})
}

func replaceByBusy(p *control.Proof) bool {
	*p = control.Proof{Status: control.ProofBusy}
	return true
}

// ask sends a query to one node, without the client's own checks.
func (c *cluster) ask(app *client.Client, n route.Node, q control.Query) control.ProofStatus {
	m, _ := app.ControlPlane().Ask(c.ctx, n, 0, &control.GetProof{Query: q})
	if p, ok := m.(*control.Proof); ok {
		return p.Status
	}
	return control.ProofBusy
}

func TestProofsObeyAccessRulesAndPolicy(t *testing.T) {
	c := newCluster(t, 4, nil)
	app, key, salt := c.open(), auth.NewSigner(c.Options.Key).Public(), [16]byte([]byte("the user's salt."))
	c.put(app, "k", "secret")
	for _, op := range []kv.Access{{Do: kv.UserAdd, User: kv.Root, Secret: kv.Secret{Key: key, Salt: salt}}, {Do: kv.UserGrant, User: kv.Root, Role: kv.Root}, {Do: kv.AccessEnable}} {
		_, err := app.Execute(c.ctx, op)
		check(t, err)
	}
	root := app.As(kv.Root)
	c.put(root, "k", "newer")
	v := c.expect(root, "k", "newer", withReceipt)
	var file struct{ Proof []byte }
	check(t, json.Unmarshal(v.Receipt, &file))
	asWriter := append(key[:], 0, 0, 0, 0) // the user's key is also the client's, which each version has before its time
	if rest := bytes.ReplaceAll(file.Proof, asWriter, nil); bytes.Contains(rest, salt[:]) || bytes.Contains(rest, key[:]) {
		t.Error("the receipt contains credentials")
	}
	if _, _, _, err := app.GetVerified(c.ctx, []byte("k"), client.VerifyOptions{}); !errors.Is(err, kv.CodeNoUser) {
		t.Errorf("without a user: %v", err)
	}

	s, get := c.command(), kv.Range{Interval: kv.Interval{Key: []byte("k")}}
	n := route.Node{ID: v.Node, Node: s.Nodes[v.Node].Node}
	good := control.Query{Keyspace: []byte(client.DefaultKeyspace), Principal: key, Op: kv.As{User: kv.Root, Op: get}.Encode(), Limits: s.Policy.Settings.Limits()}
	for name, x := range map[string]struct {
		change func(*control.Query)
		want   control.ProofStatus
	}{
		"allowed":           {func(*control.Query) {}, control.Proven},
		"anonymous receipt": {func(q *control.Query) { q.Op, q.Receipt = get.Encode(), true }, control.ProofRefused},
		"credentials":       {func(q *control.Query) { q.Op = kv.Access{Do: kv.LoginSalt, User: kv.Root}.Encode() }, control.ProofRefused},
		"another principal": {func(q *control.Query) { q.Principal[0]++ }, control.ProofDenied},
		"internal keyspace": {func(q *control.Query) { q.Keyspace = nil }, control.ProofDenied},
		"claimed right":     {func(q *control.Query) { q.Delegate = true }, control.ProofOtherPolicy},
	} {
		q, got := good, control.ProofBusy
		x.change(&q)
		testcluster.Until(c.t, name, func() bool {
			got = c.ask(app, n, q)
			return got != control.ProofBusy && got != control.ProofNoCheckpoint
		})
		if got != x.want {
			t.Errorf("%s: %v", name, got)
		}
	}

	c.command(&directory.PutClient{Client: directory.Client{Key: key, Name: "client", Rights: directory.Write | directory.Admin}})
	testcluster.Until(c.t, "the node denies proofs", func() bool { return c.ask(app, n, good) == control.ProofDenied })
	testcluster.Until(c.t, "the client explains why", func() bool {
		_, _, _, err := root.GetVerified(c.ctx, []byte("k"), proofOnly)
		return errors.Is(err, client.ErrDenied)
	})
}

// highest is a machine that stores each operation as a key. "?" reads the highest one.
type highest struct{}

func (m highest) Execute(rows machine.Rows, call machine.Call) []byte {
	result, _, ok := m.Read(rows, call)
	if !ok {
		rows.Set(call.Op, nil)
	}
	return result
}

func (m highest) Read(rows machine.Rows, call machine.Call) (result []byte, version uint64, ok bool) {
	rows.ScanBack(nil, nil, func(key, _ []byte) bool { result = bytes.Clone(key); return false })
	return result, m.Version(rows), string(call.Op) == "?"
}

func (highest) Version(rows machine.Rows) (count uint64) {
	rows.Scan(nil, nil, func(_, _ []byte) bool { count++; return true })
	return count
}

func TestCustomMachine(t *testing.T) {
	c := newCluster(t, 4, highest{})
	app := c.open()
	if _, _, err := app.ReadVerified(c.ctx, highest{}, []byte("z"), client.VerifyOptions{}); err == nil {
		t.Error("a write was accepted as a read")
	}
	for _, op := range []string{"b", "c", "a"} {
		_, err := app.Do(c.ctx, []byte(op))
		check(t, err)
	}
	testcluster.Until(c.t, "all writes are proven", func() bool {
		result, v, err := app.ReadVerified(c.ctx, highest{}, []byte("?"), withReceipt)
		check(t, err)
		r, err := client.VerifyReceipt(c.Genesis, v.Receipt, highest{})
		check(t, err)
		return r.Revision == 3 && string(r.Result) == "c" && string(result) == "c"
	})
}

func (c *cluster) gateway(always bool) pb.KVClient {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(c.t, err)
	g, err := gateway.New(gateway.Options{Client: c.open(), Advertise: "http://" + l.Addr().String(), VerifiedReads: always})
	check(c.t, err)
	go func() { _ = g.Serve(l) }()
	c.t.Cleanup(g.Close)
	conn, err := grpc.NewClient("passthrough:///"+l.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
	check(c.t, err)
	c.t.Cleanup(func() { _ = conn.Close() })
	return pb.NewKVClient(conn)
}

func TestSerializableReads(t *testing.T) {
	c := newCluster(t, 4, nil)
	app := c.open()
	c.put(app, "k", "old")
	c.behave(c.replayLater(app, "k", "old")) // so the value tells which way a read took
	get := func(g pb.KVClient, serializable bool) string {
		r, err := g.Range(c.ctx, &pb.RangeRequest{Key: []byte("k"), Serializable: serializable})
		if err != nil || len(r.Kvs) != 1 {
			return fmt.Sprint(r, err)
		}
		return string(r.Kvs[0].Value)
	}
	c.put(app, "k", "new")
	testcluster.Until(c.t, "a new gateway answers by proof when told so", func() bool { return get(c.gateway(true), true) == "old" })
	plain, always := c.gateway(false), c.gateway(true)
	testcluster.Until(c.t, "the default reads by quorum", func() bool { return get(plain, true) == "new" })
	if got := get(always, false); got != "new" {
		t.Errorf("a linearizable read: %s", got)
	}
	c.behave(nil)
	c.isolate(c.awaitProof(app, "k", "new"))
	for i, g := range []pb.KVClient{plain, always, c.gateway(false)} {
		if got := get(g, true); got != "new" {
			t.Errorf("gateway %d without a quorum: %s", i, got)
		}
	}
}
