package live

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

func TestReceiptsAcrossMovesAndMembers(t *testing.T) {
	testenv.FullTier(t)
	c := newCluster(t, 8, nil)
	app, name := c.open(), []byte(client.DefaultKeyspace)
	c.put(app, "k", "before")
	s := c.command(&directory.Configure{Name: "rebalance", Value: "off"})
	if s.Owner(name).ID != 0 {
		c.command(&directory.MoveKeyspace{Keyspace: name})
	}
	c.put(app, "k", "first")
	formerOwner := c.replayLater(app, "k", "first")
	first := c.expect(app, "k", "first", withReceipt).Receipt

	target := s.LiveGroups()[1] // which the genesis does not name
	s = c.command(&directory.MoveKeyspace{Keyspace: name, Target: target.ID},
		&directory.SetNodeState{Nodes: slices.Compact([]int{s.Groups[0].Seats.Nodes[1], target.Seats.Nodes[1]}), State: directory.Draining})
	members := s.Groups[0].Seats.Members
	anchor := &client.TrustAnchor{Cluster: fmt.Sprintf("%x", [32]byte(c.Genesis.ID())), DirectoryVersion: s.Version, Epoch: members.Epoch, Members: fmt.Sprintf("%x", [32]byte(members.Digest()))}
	c.put(app, "k", "second")
	c.behave(formerOwner)
	fresh := c.open()
	testcluster.Until(c.t, "a fresh client has the route", func() bool { fresh.Probe(c.ctx); return fresh.Config().Group == target.ID })
	if c.expect(fresh, "k", "second", client.VerifyOptions{}).Proven {
		t.Error("the former owner's checkpoint was believed")
	}
	c.behave(nil)

	var survivor int
	testcluster.Until(c.t, "a member has the anchor's directory", func() bool {
		v := c.expect(app, "k", "second", withReceipt)
		_, err := client.VerifyReceiptWith(c.Genesis, v.Receipt, client.ReceiptOptions{Anchor: anchor})
		survivor = v.Node
		return err == nil
	})
	c.isolate(survivor)
	second := c.expect(c.open(), "k", "second", withReceipt).Receipt
	for value, text := range map[string][]byte{"first": first, "second": second} {
		r, err := client.VerifyReceipt(c.Genesis, text, nil)
		if check(t, err); string(r.Reply.KVs[0].Value) != value || value == "second" && (r.Group != target.ID || r.Epoch == 0) {
			t.Errorf("got %+v, want %s", r, value)
		}
		_, err = client.VerifyReceiptWith(c.Genesis, text, client.ReceiptOptions{Anchor: anchor, Epochs: app.ControlPlane().Closings()})
		if len(r.Warnings) > 0 || r.DirectoryVersion == 0 || (err == nil) != (value == "second") {
			t.Errorf("the %s receipt is %+v, and against an anchor from after the move: %v", value, r, err)
		}
	}
	if s.Groups[0].Seats.Members.Epoch == 0 {
		t.Error("the members of group 0 have not changed")
	}
}

// saved returns a receipt of greeting = hello at revision 2. Later releases must accept it.
func saved(t testing.TB) (g *client.Genesis, text string, withProof func([]byte) string, proof []byte) {
	g, err := files.ReadGenesis("testdata/genesis.json")
	check(t, err)
	raw, err := os.ReadFile("testdata/receipt.json")
	check(t, err)
	var file struct{ Proof []byte }
	check(t, json.Unmarshal(raw, &file))
	return g, string(raw), func(other []byte) string {
		return strings.Replace(string(raw), base64.StdEncoding.EncodeToString(file.Proof), base64.StdEncoding.EncodeToString(other), 1)
	}, file.Proof
}

func TestChangedReceiptsAreInvalid(t *testing.T) {
	g, text, withProof, proof := saved(t)
	for _, valid := range []string{text, strings.ReplaceAll(text, "\n", ""), strings.ReplaceAll(text, "hello", `\u0068ello`)} {
		_, err := client.VerifyReceipt(g, []byte(valid), nil)
		check(t, err)
	}
	for _, x := range [][2]string{{"greeting", "farewell"}, {"hello", "jello"}, {"default", "another"}, {`"revision": 2`, `"revision": 3`},
		{`"mod_revision": 2`, `"mod_revision": 1`}, {`"time": "2`, `"time": "3`}, {`"value"`, `"value": "jello", "value"`}, {`"kvs"`, `"KVs"`},
		{`"count"`, `"note": "paid", "count"`}, {"\n}", "\n}{}"}} {
		for _, changed := range []string{text, withProof(bytes.ReplaceAll(proof, []byte(x[0]), []byte(x[1])))} {
			if _, err := client.VerifyReceipt(g, []byte(strings.ReplaceAll(changed, x[0], x[1])), nil); !errors.Is(err, client.ErrInvalidReceipt) {
				t.Errorf("%s changed to %s: %v", x[0], x[1], err)
			}
		}
	}
}

func TestReceiptTimeMayBeInAnyZone(t *testing.T) {
	g, text, _, _ := saved(t)
	r, err := client.VerifyReceipt(g, []byte(text), nil)
	check(t, err)
	local := r.Time.In(time.FixedZone("", 19800))
	for stated, valid := range map[string]bool{local.Format(time.RFC3339Nano): true, local.Format("2006-01-02 15:04:05.000Z07:00"): true,
		local.Add(time.Millisecond).Format(time.RFC3339Nano): false, local.Format("2006-01-02T15:04:05.000Z"): false} {
		if _, err := client.VerifyReceipt(g, []byte(strings.Replace(text, r.Time.Format(time.RFC3339Nano), stated, 1)), nil); (err == nil) != valid {
			t.Errorf("%s: %v", stated, err)
		}
	}
}

func FuzzReceipt(f *testing.F) {
	g, text, withProof, proof := saved(f)
	want, err := client.VerifyReceipt(g, []byte(text), nil)
	check(f, err)
	f.Add(text, proof)
	f.Fuzz(func(t *testing.T, text string, proof []byte) {
		allocs.Decoder(t, allocs.Text, proof, func(b []byte) { _, _ = client.VerifyReceipt(g, []byte(withProof(b)), nil) })
		allocs.Decoder(t, allocs.Text, []byte(text), func(b []byte) { _, _ = client.VerifyReceipt(g, b, nil) })
		for _, text := range []string{text, withProof(proof)} {
			r, err := client.VerifyReceipt(g, []byte(text), nil)
			if err == nil && (r.Revision != 2 || !r.Time.Equal(want.Time) || len(r.Reply.KVs) != 1 || string(r.Reply.KVs[0].Value) != "hello") {
				t.Errorf("believed %+v", r)
			}
		}
	})
}
