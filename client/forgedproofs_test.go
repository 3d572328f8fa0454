package client

import (
	"bytes"
	"context"
	"errors"
	"reflect"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/state/proof"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

var proofOnly, withReceipt = VerifyOptions{ProofOnly: true}, VerifyOptions{Receipt: true}

// groupWithOneKey has the key "k" in the default keyspace, and proves it.
func groupWithOneKey(t *testing.T) *scriptedGroup {
	g := newScriptedGroup(t)
	_, _, err := g.client(firstKey, unlimited).Put(t.Context(), kv.Put{Key: []byte("k"), Value: []byte("true value")})
	g.must(err)
	g.prove = g.checkpoint()
	return g
}

func TestVerifiedReadRefusesFalseProofs(t *testing.T) {
	for name, x := range map[string]struct {
		forge   func(*control.Proof)
		want    string
		invalid bool
	}{
		"a true proof":      {func(*control.Proof) {}, "", false},
		"a truncated proof": {func(p *control.Proof) { p.Body = p.Body[:len(p.Body)-1] }, "it is malformed", true},
		"a forged value":    {func(p *control.Proof) { p.Body = bytes.ReplaceAll(p.Body, []byte("true"), []byte("fake")) }, "its proof is invalid", true},
		"a refusal":         {func(p *control.Proof) { *p = control.Proof{Status: control.ProofRefused, Body: []byte("no\x1b")} }, `"no\x1b"`, false},
	} {
		g := groupWithOneKey(t)
		correct := g.prove
		g.prove = func(seat int, q *control.Query) *control.Proof {
			p := correct(seat, q)
			x.forge(p)
			return p
		}
		c := g.connect(clientKey, "")
		_, found, v, err := c.GetVerified(t.Context(), []byte("k"), proofOnly)
		expectError(t, name, err, x.want)
		if accused := slices.ContainsFunc(v.Skipped, func(s SkippedReplica) bool { return s.Invalid }); found != (x.want == "") || accused != x.invalid {
			t.Errorf("%s: the key is found: %t; skipped are %+v", name, found, v.Skipped)
		}
	}
}

func TestVerifiedReadRefusesWrongArgumentsBeforeItAsks(t *testing.T) {
	g, ctx := newScriptedGroup(t), t.Context()
	g.prove = func(int, *control.Query) *control.Proof {
		t.Error("a member is asked for a proof")
		return &control.Proof{Status: control.ProofUnsupported}
	}
	c, read := g.connect(clientKey, ""), kv.Range{Interval: kv.Key([]byte("k"))}.Encode()
	for name, x := range map[string]struct {
		by      *Client
		machine machine.Reader
		op      []byte
		o       VerifyOptions
		want    string
	}{
		"a negative age":   {c, kv.Machine{}, read, VerifyOptions{MaxAge: -1}, "the maximum age"},
		"a long operation": {c, kv.Machine{}, make([]byte, control.MaxProvenOp+1), proofOnly, "the limit for a verified read"},
		"no machine":       {c, nil, read, proofOnly, "not a read"},
		"a write":          {c, kv.Machine{}, kv.Put{Key: []byte("k")}.Encode(), proofOnly, "not a read"},
		"an unknown key":   {g.connect(clientKey+1, ""), kv.Machine{}, read, proofOnly, "the right to proofs"},
	} {
		_, _, err := x.by.ReadVerified(ctx, x.machine, x.op, x.o)
		expectError(t, name, err, x.want)
	}
	long := c.newVerifiedRead(kv.Machine{}, withReceipt)
	long.report.ProofBytes = MaxReceipt + 1
	if _, err := long.read(ctx, read); !errors.Is(err, errReceiptTooLarge) {
		t.Errorf("another page for a receipt that is too large already: %v", err)
	}
}

// routeOf opens the table "t", and returns the client of the route of a key.
func (g *scriptedGroup) routeOf(key string) (*Table, *Client) {
	table, err := g.connect(clientKey, "").Table(g.t.Context(), "t")
	g.must(err)
	route, err := table.Route(kv.Key([]byte(key)))
	g.must(err)
	return table, route
}

// A checkpoint from before the shard would prove that every key is absent.
func TestVerifiedReadAwaitsACheckpointThatHasTheShard(t *testing.T) {
	g := newScriptedGroup(t)
	before := g.checkpoint()
	key := g.fill(g.create(TableOptions{}), 1, 1)[0]
	after, asked := g.checkpoint(), map[int]int{}
	g.prove = func(seat int, q *control.Query) *control.Proof {
		if asked[seat]++; asked[seat] == 1 {
			return before(seat, q)
		}
		return after(seat, q)
	}
	_, route := g.routeOf(key)
	if _, found, _, err := route.GetVerified(t.Context(), []byte(key), proofOnly); err != nil || !found {
		t.Errorf("the key is found: %t, %v", found, err)
	}
}

func TestVerifiedReadFollowsAProvenSplit(t *testing.T) {
	g := newScriptedGroup(t)
	key := g.fill(g.create(TableOptions{TableLayout: TableLayout{Shards: 1}}), 1, 1)[0]
	_, route := g.routeOf(key)
	g.splitAll(1)
	g.turn.Lock()
	g.prove = g.checkpoint()
	g.turn.Unlock()
	if _, found, v, err := route.GetVerified(t.Context(), []byte(key), proofOnly); err != nil || !found || !v.Proven {
		t.Errorf("the key is found: %t, %+v, %v", found, v, err)
	}
}

func TestFixedTableGivesNoMisleadingReceipt(t *testing.T) {
	g, ctx := newScriptedGroup(t), t.Context()
	created := g.create(TableOptions{TableLayout: TableLayout{Shards: 1, RouteSeparator: "/"}, Fixed: true})
	for _, key := range []string{"a/1", "a/2", "a/3"} {
		_, _, err := created.Put(ctx, kv.Put{Key: []byte(key), Value: make([]byte, 600<<10)})
		g.must(err)
	}
	g.prove = g.checkpoint()
	table, route := g.routeOf("a/1")
	_, _, _, err := route.GetVerified(ctx, []byte("a/absent"), withReceipt)
	expectError(t, "an absent key", err, "cannot prove absence")
	_, err = route.PagesVerified(ctx, kv.Range{Interval: kv.Prefix([]byte("a/"))}, withReceipt, func(kv.RangeReply, int64) error {
		AssumeUpgrade(table)
		return nil
	})
	expectError(t, "an upgrade between two pages", err, "upgraded during the read")
}

func TestReceiptNeedsTheWholeLineageOfItsSigners(t *testing.T) {
	c := newScriptedGroup(t).connect(clientKey, "")
	from := c.conn.Members().Peers[0]
	if l, err := fetchLineage(t.Context(), c.conn, from, 0, &directory.Certificate{Epoch: 1}); l != nil || !errors.Is(err, proof.ErrLineage) {
		t.Errorf("without the closing of epoch 0: got %+v, %v", l, err)
	}
	from.Close()
	if l, err := fetchLineage(t.Context(), c.conn, from, 1, &directory.Certificate{}); l != nil || !errors.Is(err, proof.ErrLineage) {
		t.Errorf("without the route of group 1: got %+v, %v", l, err)
	}
}

// A round asks a silent member again, and accuses only one whose proof is invalid.
func TestMemberThatSendsNoProofCountsAsSilent(t *testing.T) {
	g := newScriptedGroup(t)
	ctx, giveUp := context.WithCancel(t.Context())
	defer giveUp()
	g.prove = func(int, *control.Query) *control.Proof {
		giveUp()
		return nil
	}
	c := g.connect(clientKey, "")
	f := proofFetcher{keyspace: c.conn, members: c.conn.Members(), machine: kv.Machine{},
		query: &control.Query{Keyspace: c.conn.Name, Op: kv.Range{Interval: allKeys}.Encode()}}
	var a proofAnswer
	if err := f.fetch(ctx, &a); !errors.Is(err, errSilent) || !reflect.DeepEqual(a, proofAnswer{}) {
		t.Errorf("got %v and the answer %+v", err, a)
	}
}
