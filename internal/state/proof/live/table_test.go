package live

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/proof"
	"github.com/tagma-db/tagma/kv"
)

// tableEvidence is the proof in the receipt of a table.
type tableEvidence struct {
	descriptor, keys proof.Receipt
	keyspaces        [][]byte
}

func (e *tableEvidence) Code(c *codec.Coder) {
	e.descriptor.Code(c)
	e.keys.Code(c)
	codec.List(c, &e.keyspaces, 1<<16, func(name *[]byte, c *codec.Coder) { c.Bytes(name, message.MaxKeyspace) })
}

func evidenceOf(t *testing.T, receipt []byte) (e tableEvidence) {
	var file struct{ Proof []byte }
	check(t, json.Unmarshal(receipt, &file))
	check(t, codec.Decode(file.Proof, &e))
	return e
}

func TestTableReceipts(t *testing.T) {
	c := newCluster(t, 4, nil)
	app, ann := c.open(), kv.Key([]byte("ann"))
	table, err := app.CreateTable(c.ctx, "orders", client.TableOptions{})
	check(t, err)
	route, err := table.Route(ann)
	check(t, err)
	absent := c.expect(route, "ann", "", withReceipt).Receipt
	r, err := client.VerifyReceipt(c.Genesis, absent, nil)
	if check(t, err); r.Reply.Count != 0 || *r.Table != (client.ReceiptTable{Keyspace: "default", Name: "orders", ID: table.ID(), Shard: "0", Time: r.Table.Time}) {
		t.Errorf("the receipt proves %+v of %+v", r.Reply, r.Table)
	}
	if _, err := route.PagesVerified(c.ctx, kv.Range{Interval: kv.Prefix(ann.Key)}, withReceipt, gather(new(kv.RangeReply))); !errors.Is(err, client.ErrCrossRoute) {
		t.Errorf("a receipt of several routes: %v", err)
	}
	if _, err := client.VerifyReceipt(c.Genesis, []byte(strings.Replace(string(absent), `"orders"`, `"others"`, 1)), nil); !errors.Is(err, client.ErrInvalidReceipt) {
		t.Errorf("a receipt with another table's name: %v", err)
	}

	// Whoever may write below the table's name can make a root with an ID of their own. The
	// descriptor is replaced only to have the client collect the forged root's proof.
	forged := shard.Header{Table: shard.Table{Home: "default/tables/orders/", ID: "forgedforged", Roots: 1}}
	_, err = app.Keyspace(forged.RootNames()[0]).Execute(c.ctx, kv.InitShard{Header: forged.Encode()})
	check(t, err)
	c.put(app.Keyspace(forged.Home), "descriptor", `{"format":2,"id":"forgedforged","shards":1}`)
	other, err := app.Table(c.ctx, "orders")
	check(t, err)
	route, err = other.Route(ann)
	check(t, err)
	c.put(route, "ann", "forged")
	text := c.expect(route, "ann", "forged", withReceipt).Receipt
	e := evidenceOf(t, text)
	e.descriptor = evidenceOf(t, absent).descriptor
	var file map[string]json.RawMessage
	check(t, json.Unmarshal(text, &file))
	file["proof"], err = json.Marshal(codec.Encode(&e))
	check(t, err)
	file["table"] = []byte(strings.Replace(string(file["table"]), forged.ID, table.ID(), 1))
	text, err = json.Marshal(file)
	check(t, err)
	if r, err := client.VerifyReceipt(c.Genesis, text, nil); err == nil || !strings.Contains(err.Error(), "does not belong to the table") {
		t.Errorf("a forged root proves %+v (%v)", r, err)
	}
}
