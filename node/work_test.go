package node

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/admission"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/transport"
	"github.com/tagma-db/tagma/kv"
)

func TestScansAreChargedOnEveryPath(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1) // it has charged a call by the time that it answers
	c.start(0)
	open := func(o client.Options) *client.Client {
		o.Genesis, o.Timeout = c.genesis, time.Minute
		conn, err := client.Open(o)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(conn.Close)
		return conn
	}
	writer, direct, via := open(client.Options{Key: c.key}), open(client.Options{Key: c.other}), open(client.Options{Key: c.other, Coordinators: []int{0}})
	for i := range 8 {
		var puts kv.Txn
		for n := range 100 {
			puts.Then = append(puts.Then, kv.Put{Key: fmt.Append(nil, "k", i, n)})
		}
		if _, _, err := writer.Txn(t.Context(), puts); err != nil {
			t.Fatal(err)
		}
	}
	var paidAt time.Time
	expect := func(path string, want bool, err error) {
		t.Helper()
		n, before := c.nodes[0], paidAt
		n.turn.Lock()
		defer n.turn.Unlock()
		paidAt = n.scheduler.PaidAt(auth.NewSigner(c.other).Public())
		if charged := paidAt.After(before); err != nil || charged != want {
			t.Errorf("%s was charged: %t, with the error %v", path, charged, err)
		}
	}
	scan := kv.Range{Interval: kv.Prefix([]byte("k")), CountOnly: true}
	_, err := via.Execute(t.Context(), scan)
	expect("a scan through a coordinator", true, err)
	_, _, err = direct.Get(t.Context(), []byte("k"))
	expect("a get", false, err)
	_, err = direct.Execute(t.Context(), scan)
	expect("an unordered scan", true, err)
	_, err = direct.Execute(t.Context(), kv.Txn{Then: []kv.Op{scan, kv.Put{Key: []byte("x")}}})
	expect("an ordered scan", true, err)
	_, _, err = direct.Revisions(t.Context(), 2, 9, false)
	expect("a watch's read", true, err)
	_, _, _, err = direct.GetVerified(t.Context(), []byte("x"), client.VerifyOptions{Receipt: true})
	expect("a verified read", true, err)
}

func TestAReadThatWaitsForItsShareIsNotOrdered(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	c.start(0)
	app, n := c.app("k"), c.nodes[0]
	c.write(app, "k", "v")
	other, reader := admission.Call{Client: transport.Key{1}, Kind: admission.Read}, auth.NewSigner(c.key).Public()
	owe := func() { // for a second, beside another client
		n.turn.Lock()
		defer n.wake()
		defer n.turn.Unlock()
		n.scheduler.FromClient(other, func() bool { return true })
		n.scheduler.ChargeFor(time.Hour, func() { n.scheduler.Charge(reader, 1<<30) })
	}
	scan := kv.Range{Interval: kv.Prefix([]byte("k"))}
	pollUntil(t, "a read has failed because the node holds it back", func() bool {
		owe()
		ctx, cancel := context.WithTimeout(t.Context(), 600*time.Millisecond) // it would be ordered after 400 ms
		defer cancel()
		_, _, err := app.Range(ctx, scan)
		return err != nil && !client.Unknown(err) && strings.Contains(err.Error(), "too busy for this read")
	})
	if reply, _, err := app.Range(t.Context(), scan); err != nil || reply.Count != 1 {
		t.Errorf("after the debt, the read gives %+v, %v", reply, err)
	}
}

func TestCallsAreDescribedByTheirFrames(t *testing.T) {
	cfg := &message.Config{}
	q := message.NewRequest(cfg, auth.NewSigner(make([]byte, 64)), message.Request{Keyspace: []byte("k"), Number: 7}, [][]byte{{1}, {2}, {3}}).Frame()
	if c := callOf(transport.Key{}, q); c.Kind != admission.Request || !c.Identified || c.ID.Number != 7 || c.Operations != 3 {
		t.Errorf("a request is %+v", c)
	}
	if c := callOf(transport.Key{}, wire.Encode(q.Header, q.Body[:40])); c.Kind != admission.Request || c.Operations != 0 {
		t.Errorf("a truncated request is %+v", c)
	}
	for f, want := range map[*wire.Frame]admission.Kind{(&message.Read{}).Frame(cfg): admission.Read, (&message.Probe{}).Frame(cfg): admission.Other,
		control.Packet{Body: &control.GetProof{}}.Frame(cfg.Cluster): admission.Read} {
		if got := callOf(transport.Key{}, f).Kind; got != want {
			t.Errorf("a frame of kind %d is a call of kind %d", f.Kind, got)
		}
	}
}
