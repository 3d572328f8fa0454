package client_test

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

type forgery func([]kv.KV) []kv.KV

var forgeries = map[string]forgery{
	"alter": func(p []kv.KV) []kv.KV { p[0].Value = []byte("forged"); return p },
	"drop":  func(p []kv.KV) []kv.KV { return p[1:] },
	"add": func(p []kv.KV) []kv.KV {
		return slices.Insert(p, 1, kv.KV{Key: append(bytes.Clone(p[0].Key), '+'), Create: 2, Mod: 2, Version: 1})
	},
}

// pageForger is the outbox of a replica that sends well-formed pages with wrong rows, and
// wrong digests for the pages of others.
type pageForger struct {
	host.Outbox
	cfg    *message.Config
	self   int
	forge  *atomic.Pointer[forgery] // nil: it is honest
	forged *atomic.Int32            // pages
}

func (o pageForger) ToClient(key auth.PublicKey, f *wire.Frame) {
	if m, err := message.Decode(o.cfg, f); err == nil {
		if a, ok := m.ReadAnswer(); ok && len(a.Items) > 0 && o.forge.Load() != nil {
			o.change(&a.Items[0], *o.forge.Load())
			f = a.Frame(o.cfg, o.self)
		}
	}
	o.Outbox.ToClient(key, f)
}

func (o pageForger) change(x *message.ReadItem, forge forgery) {
	result, _ := kv.DecodeResult(x.Result)
	if page, ok := result.Reply.(kv.RangeReply); ok && len(page.KVs) > 0 {
		page.KVs = forge(page.KVs)
		x.Result = kv.Result{Reply: page}.Encode()
		x.Digest = message.ResultDigest(x.Result)
		o.forged.Add(1)
	} else if !x.Full {
		x.Digest[0]++
	}
}

// forgedList is a cluster of four with one forger, and a list of three pages.
type forgedList struct {
	*testing.T
	cluster *testcluster.Cluster
	forge   atomic.Pointer[forgery]
	forged  atomic.Int32
	want    []kv.KV
}

var listed = kv.Range{Interval: kv.Prefix([]byte("list/"))}

func newForgedList(t *testing.T) (*forgedList, *client.Client) {
	g := testcluster.Genesis(4)
	g.Demo = true
	l := &forgedList{T: t, cluster: testcluster.Create(t, g)}
	l.cluster.Start(0, node.Options{Behave: func(cfg *message.Config, self int, _ auth.Signer, next host.Outbox, _ func(message.Ticks, func())) (host.Outbox, error) {
		return pageForger{next, cfg, self, &l.forge, &l.forged}, nil
	}})
	for id := 1; id < 4; id++ {
		l.cluster.Start(id, node.Options{})
	}
	c := l.connect()
	for i := range 25 {
		put := kv.Put{Key: fmt.Appendf(nil, "list/%02d", i), Value: bytes.Repeat([]byte{byte(i)}, 100<<10)}
		revision := l.must(c, put).Revision
		l.want = append(l.want, kv.KV{Key: put.Key, Value: put.Value, Create: revision, Mod: revision, Version: 1})
	}
	return l, c
}

func (l *forgedList) connect() *client.Client {
	c := open(l.T, l.cluster, time.Minute)
	testcluster.AwaitLinks(l.T, c, 4)
	return c
}

func (l *forgedList) must(c *client.Client, op kv.Op) kv.Result {
	l.Helper()
	result, err := c.Execute(l.Context(), op)
	if err != nil {
		l.Fatalf("%T: %v", op, err)
	}
	return result
}

// list checks every row that it gets, and returns their number. The forger begins after the
// first page, so that the client does not suspect it yet, and so does meanwhile.
func (l *forgedList) list(c *client.Client, forge forgery, meanwhile func()) (rows int, err error) {
	defer l.forge.Store(nil)
	err = c.Pages(l.Context(), listed, func(page kv.RangeReply, _ int64) error {
		if rows == 0 {
			meanwhile()
			l.forge.Store(&forge)
		}
		if end := rows + len(page.KVs); end > len(l.want) || !reflect.DeepEqual(page.KVs, l.want[rows:end]) {
			l.Fatalf("the page of %d rows after %d is forged", len(page.KVs), rows)
		}
		rows += len(page.KVs)
		return nil
	})
	return rows, err
}

// awaitAll returns once every replica has executed what was acknowledged so far.
func (l *forgedList) awaitAll(c *client.Client) {
	testcluster.Until(l.T, "all replicas to answer", func() bool {
		answers := c.Survey(l.Context(), kv.Access{Do: kv.AccessStatus}.Encode())[0]
		return !slices.ContainsFunc(answers, func(a client.Answer) bool { return a.Reply == nil })
	})
}

func TestLiarCannotChangeAList(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	l, writer := newForgedList(t)
	for name, forge := range forgeries {
		// The replicas take turns to send results, so a few more reads give the forger another part.
		for skip, before := 0, l.forged.Load(); skip < 4 || l.forged.Load() == before; skip++ {
			if skip == 40 {
				t.Fatalf("%s: the forger is never asked for a page", name)
			}
			c := l.connect()
			for range skip {
				l.must(c, kv.Access{Do: kv.AccessStatus})
			}
			if rows, err := l.list(c, forge, func() {}); err != nil || rows != len(l.want) {
				t.Fatalf("%s: %d rows, %v", name, rows, err)
			}
			c.Close()
		}
	}
	var deleted int64
	rows, err := l.list(writer, forgeries["drop"], func() { deleted = l.must(writer, kv.DeleteRange{Interval: listed.Interval}).Revision })
	if err != nil || rows != len(l.want) {
		t.Fatalf("a list beside a delete: %d rows, %v", rows, err)
	}
	alter := forgeries["alter"]
	l.forge.Store(&alter)
	history, _, err := l.connect().Revisions(t.Context(), deleted, deleted, true)
	if err != nil || len(history) != 1 || !slices.EqualFunc(history[0].Events, l.want, func(e kv.Event, p kv.KV) bool { return reflect.DeepEqual(e.Prev, &p) }) {
		t.Errorf("the previous values of the delete are wrong: %v", err)
	}
}

func TestListEndsAtACompactionOrRevocation(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	l, c := newForgedList(t)
	own := kv.Secret{Key: auth.NewSigner(l.cluster.Options.Key).Public()}
	for _, op := range []kv.Access{
		{Do: kv.UserAdd, User: kv.Root, Secret: own}, {Do: kv.UserGrant, User: kv.Root, Role: kv.Root},
		{Do: kv.RoleAdd, Role: "reader"}, {Do: kv.RoleGrant, Role: "reader", Permission: kv.Permission{Interval: listed.Interval, Read: true}},
		{Do: kv.UserAdd, User: "ann", Secret: own}, {Do: kv.UserGrant, User: "ann", Role: "reader"}, {Do: kv.AccessEnable},
	} {
		l.must(c, op)
	}
	root := c.As(kv.Root)
	for _, step := range []struct {
		want error
		op   func() kv.Op
	}{
		{kv.CodeCompacted, func() kv.Op { return kv.Compact{Revision: l.must(root, kv.Put{Key: []byte("other")}).Revision} }},
		{kv.CodeDenied, func() kv.Op { return kv.Access{Do: kv.UserRevoke, User: "ann", Role: "reader"} }},
	} {
		rows, err := l.list(l.connect().As("ann"), forgeries["add"], func() {
			l.must(root, step.op())
			l.awaitAll(c)
		})
		if !errors.Is(err, step.want) || rows == 0 || rows == len(l.want) {
			t.Errorf("%d rows and %v, want the first page and %v", rows, err, step.want)
		}
	}
}

// skipCounter is the outbox of a replica. It counts the gaps in the nonces of its answers, which
// are questions that the client has put only to others.
type skipCounter struct {
	host.Outbox
	cfg     *message.Config
	last    uint64 // nonce of the previous answer
	skipped *atomic.Int32
}

func (o *skipCounter) ToClient(key auth.PublicKey, f *wire.Frame) {
	if m, err := message.Decode(o.cfg, f); err == nil {
		if a, ok := m.ReadAnswer(); ok && len(a.Items) > 0 && a.Items[0].Kind == message.ReadRows {
			if a.Nonce == o.last+2 || a.Nonce == o.last+3 {
				o.skipped.Add(1)
			}
			o.last = a.Nonce
		}
	}
	o.Outbox.ToClient(key, f)
}

func TestLaterPagesSpareReplicas(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	g := testcluster.Genesis(4)
	g.Demo = true
	var skipped atomic.Int32
	l := &forgedList{T: t, cluster: testcluster.Start(t, g, node.Options{
		Behave: func(cfg *message.Config, _ int, _ auth.Signer, next host.Outbox, _ func(message.Ticks, func())) (host.Outbox, error) {
			return &skipCounter{Outbox: next, cfg: cfg, skipped: &skipped}, nil
		}})}
	c := l.connect()
	for i := range 3 {
		l.must(c, kv.Put{Key: fmt.Appendf(nil, "list/%d", i), Value: make([]byte, 600<<10)})
	}
	testcluster.Await(t, func() error {
		if err := c.Pages(t.Context(), listed, func(kv.RangeReply, int64) error { return nil }); err != nil {
			t.Fatal(err)
		}
		if skipped.Load() < 8 {
			return errors.New("all replicas are asked for every page")
		}
		return nil
	})
}
