package live

import (
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/proof"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// forge returns a receipt of an invented state, in which group 1 claims the whole hash space.
func forge(t *testing.T, g *client.Genesis, keyspace string, quorum []ed25519.PrivateKey) []byte {
	rows, cluster := storage.NewMemRows(), g.ID()
	q := control.Query{Keyspace: []byte(keyspace), Op: kv.Put{Key: []byte("owner"), Value: []byte("mallory")}.Encode()}
	kv.Machine{}.Execute(rows, q.Call(2))
	store, err := storage.OpenPebble(storage.Disk(), t.TempDir(), storage.PebbleOptions{})
	check(t, err)
	e, err := engine.Open(engine.Options{Store: store, Run: func(work, done func()) { work(); done() }})
	check(t, err)
	hash := sha256.Sum256(q.Keyspace)
	machine.Rows(rows).Scan(nil, nil, func(key, value []byte) bool {
		e.Write(engine.Set, slices.Concat([]byte{engine.SpaceRows}, hash[:], []byte{1}, key), value)
		return true
	})
	record := slices.Concat(make([]byte, 105), []byte{2}, codec.Encode(&directory.Summary{Served: directory.Everything().Digest()}), []byte{0})
	e.EndSlot(1, record)
	version, now := e.Freeze(1, record), time.Now().UnixMilli()
	defer func() { e.EndReads(); e.Release(version); check(t, store.Close()) }()
	var body, stable wire.Writer
	e.Hash(version, true, nil, func(root wire.Digest) {
		body.U64(1)
		body.I64(now)
		body.Raw(slices.Concat(root[:], make([]byte, 32)))
	})
	stable.U16(uint16(len(quorum)))
	for seat, key := range quorum {
		header := wire.Header{Kind: uint8(message.KindCheckpoint), Cluster: cluster, Group: 1, Author: uint16(seat)}
		stable.Bytes(wire.EncodeSigned(header, body.B, auth.NewSigner(key).Sign).Raw())
	}
	q = control.Query{Keyspace: q.Keyspace, Op: kv.Range{Interval: kv.Interval{Key: []byte("owner")}, Part: true}.Encode(), Receipt: true}
	page := proof.Page{Lineage: &proof.Lineage{Group: 1}}
	codec.MustDecode(proof.Record(kv.Machine{}, version, directory.Certificate{Stable: stable.B}, directory.Everything(), &q).Prove().Body, &page.Proof)
	text, err := json.Marshal(map[string]any{"format": "tagma receipt 1", "cluster": hex.EncodeToString(cluster[:]), "keyspace": keyspace,
		"revision": 2, "time": time.UnixMilli(now).UTC(), "group": 1, "epoch": 0, "range": map[string]any{"key": "owner"}, "count": 1,
		"kvs":   []any{map[string]any{"key": "owner", "value": "mallory", "create_revision": 2, "mod_revision": 2, "version": 1}},
		"proof": codec.Encode(&proof.Receipt{Query: q, Paged: true, Pages: []proof.Page{page}})})
	check(t, err)
	return text
}

// Group 1 has only ever owned the keyspace "own". Where a release without proofs of ownership
// can have made receipts, its forgery looks like one of those after a move.
func TestReceiptOfAGroupThatNeverOwnedTheKeyspace(t *testing.T) {
	at := directory.Position([]byte("own"))
	own := directory.Ranges{{Lo: at, Hi: at + 1}}
	g := testcluster.Genesis(8)
	g.Groups = []files.GenesisGroup{{Nodes: []int{0, 1, 2, 3}, Ranges: directory.Everything().Without(own)}, {ID: 1, Nodes: []int{4, 5, 6, 7}, Ranges: own}}
	c := testcluster.Create(t, g)
	keys := []ed25519.PrivateKey{c.Key("node-4"), c.Key("node-5"), c.Key("node-6")}
	for _, x := range []struct {
		protocol          int
		keyspace, warning string
		err               error
	}{
		{client.NewestProtocol(), "own", "", nil},
		{client.NewestProtocol(), "payments", "", client.ErrInvalidReceipt},
		{2, "own", "", nil},
		{2, "payments", "does not prove that group 1 ever owned the keyspace", nil},
	} {
		g.Protocol = x.protocol
		r, err := client.VerifyReceipt(g, forge(t, g, x.keyspace, keys), nil)
		if !errors.Is(err, x.err) || err == nil && ((len(r.Warnings) > 0) != (x.warning != "") || !strings.Contains(fmt.Sprint(r.Warnings), x.warning)) {
			t.Errorf("%+v: got %+v, %v", x, r, err)
		}
	}
}
