package compat

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/transport"
	"github.com/tagma-db/tagma/kv"
)

// A released node answers an early Read as it answers the same Read without a horizon, so a stale read needs no
// further question. It keeps the link, and its audit log shows nothing new.
func TestReleasedNodesAnswerEarlyReads(t *testing.T) {
	t.Parallel()
	released, audit := NewestRelease.Binary(t), filepath.Join(t.TempDir(), "audit")
	nodes := testcluster.NewCLI(t, released).Init(filepath.Join(t.TempDir(), "cluster"), 4)
	nodes.Start(0, released, "--audit-log", audit, "--audit-reads")
	nodes.Start(1, released)
	nodes.Start(2, testcluster.Tagma(t))
	nodes.Start(3, testcluster.Tagma(t))
	c, key := connect(t, nodes.Dir, "default"), []byte("key")
	for i := range 20 { // the nodes take turns
		want := fmt.Sprint(i)
		ask[kv.PutReply](t, c, kv.Put{Key: key, Value: []byte(want)})
		pair, _, err := c.GetStale(t.Context(), key, time.Hour)
		check(t, err)
		page, _, err := c.RangeStale(t.Context(), kv.Range{Interval: kv.Prefix(key)}, time.Hour)
		check(t, err)
		if string(pair.Value) != want || len(page.KVs) != 1 || string(page.KVs[0].Value) != want {
			t.Fatalf("after a put of %s, stale reads find %q and %+v", want, pair.Value, page.KVs)
		}
	}
	if suspects := c.Suspects(); len(suspects) > 0 {
		t.Errorf("the client suspects the nodes %v", suspects)
	}

	old, get := dialNode(t, nodes.Dir, c, 0), kv.Range{Interval: kv.Key(key)}.Encode()
	for _, ops := range [][][]byte{{get}, {get, message.ReadPoint{}.Encode()}} {
		var plain, early *message.ReadAnswer
		testcluster.Until(t, "two answers from one slot", func() bool {
			plain, early = old.ask(message.Read{Ops: ops}), old.ask(message.Read{Ops: ops, Early: true, Horizon: 1 << 60})
			return plain.Seq == early.Seq && len(plain.Items) > 0
		})
		want := slices.Insert(plain.Items, 1, message.ReadItem{Kind: message.ReadRefused, Result: []byte{}})
		if !reflect.DeepEqual(early.Items, want) {
			t.Errorf("the released node answers\n%+v, want\n%+v", early.Items, want)
		}
	}
	if count := old.connections.Load(); count != 1 {
		t.Errorf("the link has needed %d connections", count)
	}
	nodes.Stop(0)
	log, err := os.ReadFile(audit)
	check(t, err)
	if text := string(log); !strings.Contains(text, `"kind":"get"`) || strings.Contains(text, "malformed") ||
		strings.Count(text, `"put"`) > 20 {
		t.Errorf("the audit log should have the reads and the 20 puts, and no horizon:\n%s", text)
	}
}

// nodeLink sends Reads of the default keyspace to one node.
type nodeLink struct {
	t           *testing.T
	cfg         *message.Config
	link        *transport.Link
	inbox       *transport.Inbox
	connections atomic.Int32
	nonce       uint64
}

func dialNode(t *testing.T, dir string, c *client.Client, id int) *nodeLink {
	key, err := client.ReadKey(filepath.Join(dir, "client", client.KeyFile))
	check(t, err)
	identity, err := transport.NewIdentity(key)
	check(t, err)
	n := &nodeLink{t: t, cfg: c.Config(), inbox: transport.NewInbox(0)}
	n.link = transport.Dial(transport.DialOptions{Address: c.Genesis().Nodes[id].Address, AnyKey: true,
		Identity: identity, Inbox: n.inbox, Up: func(*transport.Link) { n.connections.Add(1) }})
	t.Cleanup(n.link.Close)
	testcluster.Until(t, "a connection", func() bool { return n.connections.Load() > 0 && n.link.Connected() })
	return n
}

func (n *nodeLink) ask(q message.Read) (answer *message.ReadAnswer) {
	n.nonce++
	q.Nonce, q.Full, q.Keyspace = n.nonce, message.FullFromAll, []byte("default")
	n.link.Send(q.Frame(n.cfg).Raw())
	testcluster.Until(n.t, "an answer", func() bool {
		for _, r := range n.inbox.Drain(nil, 100) {
			f, err := wire.Decode(r.Frame)
			check(n.t, err)
			if message.Kind(f.Kind) != message.KindReadAnswer {
				continue
			}
			m, err := message.Decode(n.cfg, f)
			check(n.t, err)
			if a, _ := m.ReadAnswer(); a.Nonce == n.nonce {
				answer = a
			}
		}
		return answer != nil
	})
	return answer
}
