package node

import (
	"context"
	"crypto/ed25519"
	"encoding/binary"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/server/machineid"
	"github.com/tagma-db/tagma/internal/test/testport"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/internal/transport"
	"github.com/tagma-db/tagma/kv"
)

// The nodes of a rightsCluster. Only the first runs, and is all of group 0.
const (
	runningNode = iota
	hiddenNode  // its registered address is closed, and the running node knows another
	spareNode
	leavingNode
	seatedNode // the first of the four nodes of group 1, which therefore cannot change its members
)

type rightsCluster struct {
	*cluster
	ctx      context.Context
	operator ed25519.PrivateKey
	admin    *admin.Conn
	dir      *directory.Snapshot
	cfg      *message.Config // of group 0
}

func newRightsCluster(t *testing.T) *rightsCluster {
	c := &rightsCluster{operator: newKey(t)}
	c.cluster = newCluster(t, seatedNode+4, func(g *client.Genesis) {
		g.Operators, g.Settings = []string{auth.NewSigner(c.operator).Public().String()}, map[string]string{"rebalance": "off"}
		g.Groups = []files.GenesisGroup{{Nodes: []int{runningNode}, Ranges: directory.Everything()}, {ID: 1, Nodes: []int{seatedNode, seatedNode + 1, seatedNode + 2, seatedNode + 3}}}
	})
	var cancel func()
	c.ctx, cancel = context.WithTimeout(t.Context(), hangTimeout)
	t.Cleanup(cancel)
	hidden, err := transport.Serve(transport.ServerOptions{Listen: "127.0.0.1:0", Identity: c.identity(c.nodeKey(hiddenNode)),
		Inbox: transport.NewInbox(0), Allow: func(transport.Key) bool { return true }})
	noError(t, err)
	t.Cleanup(func() { noError(t, hidden.Close()) })
	n, err := Start(Options{Dir: c.dirs[runningNode], Addresses: map[int]string{hiddenNode: hidden.Addr().String()}, Log: slog.New(slog.DiscardHandler)})
	noError(t, err)
	c.nodes[runningNode] = n
	t.Cleanup(func() { c.stop(runningNode) })
	c.admin, err = admin.Open(client.Options{Genesis: c.genesis, Key: c.key, Timeout: hangTimeout})
	noError(t, err)
	t.Cleanup(c.admin.Close)
	f, err := openFolder(c.dirs[hiddenNode])
	noError(t, err)
	c.cfg, c.dir = f.Directory.Epoch.Config, f.Directory.Snapshot
	return c
}

func (c *rightsCluster) nodeKey(id int) ed25519.PrivateKey {
	f, err := openFolder(c.dirs[id])
	noError(c.t, err)
	return f.Key
}

func (c *rightsCluster) identity(key ed25519.PrivateKey) *transport.Identity {
	identity, err := transport.NewIdentity(key)
	noError(c.t, err)
	return identity
}

// awaitDirectory waits until the running node admits keys by a directory of which something holds.
func (c *rightsCluster) awaitDirectory(holds func(*directory.Snapshot) bool) {
	p := c.nodes[runningNode].peers
	pollUntil(c.t, "the node has the directory", func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		c.dir = p.listed.dir
		return holds(c.dir)
	})
}

func (c *rightsCluster) command(command directory.Command) {
	p := &directory.Proposal{Cluster: c.genesis.ID(), Previous: c.dir.Head.LastCommand, Expires: 1 << 62, Command: command}
	p.Sign(auth.NewSigner(c.operator))
	noError(c.t, c.admin.Submit(c.ctx, p))
	c.awaitDirectory(func(s *directory.Snapshot) bool { return s.Head.LastCommand != p.Previous })
}

// replace returns the node's old key.
func (c *rightsCluster) replace(t *testing.T, id int) ed25519.PrivateKey {
	next := placement.Node{Key: auth.NewSigner(newKey(t)).Public(), Address: testport.Address(t)}
	c.command(&directory.ReplaceNode{ID: id, With: directory.Identity{Node: next}})
	return c.nodeKey(id)
}

// keyLink is a link of one key.
type keyLink struct {
	*transport.Link
	c     *rightsCluster
	key   ed25519.PrivateKey
	inbox *transport.Inbox
	ended chan struct{}
}

// dial returns a link to a node, or nil if the first attempt fails.
func (c *rightsCluster) dial(key ed25519.PrivateKey, identity *transport.Identity, id int) *keyLink {
	l, outcome := &keyLink{c: c, key: key, inbox: transport.NewInbox(0), ended: make(chan struct{}, 1)}, make(chan bool, 1)
	l.Link = transport.Dial(transport.DialOptions{Address: c.genesis.Nodes[id].Address, Want: c.identity(c.nodeKey(id)).Key(), Identity: identity, Inbox: l.inbox,
		Up:    func(*transport.Link) { offer(outcome, true) },
		Down:  func(*transport.Link) { offer(l.ended, struct{}{}) },
		Event: func(transport.Event) { offer(outcome, false) }})
	c.t.Cleanup(l.Close)
	if !<-outcome { // an attempt has a deadline
		l.Close()
		return nil
	}
	return l
}

func offer[T any](to chan<- T, value T) {
	select {
	case to <- value:
	default:
	}
}

func (c *rightsCluster) tunnel(key ed25519.PrivateKey) *keyLink {
	return c.dial(key, c.identity(key).Through(c.genesis.Nodes[runningNode].Address), hiddenNode)
}

// await returns the frames that arrive, up to the first that is wanted.
func (l *keyLink) await(wanted func(*wire.Frame) bool) (frames []*wire.Frame) {
	for !slices.ContainsFunc(frames, wanted) {
		select {
		case <-l.inbox.Ready():
		case <-l.c.ctx.Done():
			l.c.t.Fatal("the node does not answer")
		}
		for _, r := range l.inbox.Drain(nil, 1000) {
			f, err := wire.Decode(r.Frame)
			noError(l.c.t, err)
			frames = append(frames, f)
		}
	}
	return frames
}

// exchange sends frames, and returns what the node sends before it answers a later question.
func (l *keyLink) exchange(frames ...*wire.Frame) []*wire.Frame {
	const last = 77
	for _, f := range append(frames, control.Packet{Nonce: last, Body: &control.Hello{Probe: true}}.Frame(l.c.cfg.Cluster)) {
		l.Send(f.Raw())
	}
	return l.await(func(f *wire.Frame) bool {
		p, err := control.Decode(l.c.cfg.Cluster, f)
		return err == nil && p.Nonce == last
	})
}

// ask returns the answer of type M to a control message, or nil.
func ask[M control.Message](l *keyLink, question control.Message) (answer M) {
	for _, f := range l.exchange(control.Packet{Nonce: 1, Body: question}.Frame(l.c.cfg.Cluster)) {
		if p, err := control.Decode(l.c.cfg.Cluster, f); err == nil && p.Nonce == 1 {
			answer, _ = p.Body.(M)
		}
	}
	return answer
}

// call sends a read or a request, and returns its answer, which has a kind.
func (l *keyLink) call(f *wire.Frame, kind message.Kind) *message.Message {
	l.Send(f.Raw())
	isAnswer := func(f *wire.Frame) bool { return message.Kind(f.Kind) == kind }
	frames := l.await(isAnswer)
	m, err := message.Decode(l.c.cfg, frames[slices.IndexFunc(frames, isAnswer)])
	noError(l.c.t, err)
	return m
}

// isRetired reports whether the node will ignore a question, so that nothing can be awaited.
func (l *keyLink) isRetired() bool {
	return l.c.nodes[runningNode].peers.standing(auth.NewSigner(l.key).Public()) == retired
}

func hasKind(frames []*wire.Frame, kind message.Kind) bool {
	return slices.ContainsFunc(frames, func(f *wire.Frame) bool { return message.Kind(f.Kind) == kind })
}

// linkActions are the rows of the manual's table.
var linkActions = map[string]func(*keyLink) bool{
	"Connect":                    func(*keyLink) bool { return true },
	"Read the cluster directory": func(l *keyLink) bool { return ask[*control.DirectoryPage](l, &control.GetDirectory{}) != nil },
	"Read the status of a replica": func(l *keyLink) bool {
		return hasKind(l.exchange((&message.Probe{Nonce: 2}).Frame(l.c.cfg)), message.KindReport)
	},
	"Read a node's version, clock, load and links": func(l *keyLink) bool {
		return ask[*control.Vitals](l, &control.GetVitals{}) != nil || ask[*control.Links](l, &control.GetLinks{}) != nil
	},
	"Open a tunnel": func(l *keyLink) bool { return l.c.tunnel(l.key) != nil },
	"Use a node as a coordinator": func(l *keyLink) bool {
		return ask[*control.SignedAnswer](l, control.NewForward(auth.NewSigner(l.key), l.c.cfg.Members[0], (&message.Probe{Nonce: 3}).Frame(l.c.cfg))) != nil
	},
	"List keyspaces": func(l *keyLink) bool {
		list := ask[*control.Keyspaces](l, &control.GetKeyspaces{})
		for list == nil && !l.isRetired() { // the question has waited for the key's share, or the replica was busy
			list = ask[*control.Keyspaces](l, &control.GetKeyspaces{})
		}
		return list != nil && len(list.Page) > 0
	},
	"Read keys": func(l *keyLink) bool {
		read := (&message.Read{Nonce: 4, Keyspace: []byte("k"), Ops: [][]byte{kv.Range{Interval: kv.Interval{Key: []byte("a")}}.Encode()}}).Frame(l.c.cfg)
		if l.isRetired() {
			return hasKind(l.exchange(read), message.KindReadAnswer)
		}
		answer, _ := l.call(read, message.KindReadAnswer).ReadAnswer()
		return answer.Items[0].Kind == message.ReadRows
	},
	"Write keys": func(l *keyLink) bool {
		q := message.Request{Keyspace: []byte("k"), Number: 1}
		binary.BigEndian.PutUint64(q.Session[:], uint64(time.Now().UnixMilli()))
		reply, _ := l.call(message.NewRequest(l.c.cfg, auth.NewSigner(l.key), q, [][]byte{kv.Put{Key: []byte("a")}.Encode()}).Frame(), message.KindReply).Reply()
		return reply.Status == message.Done || reply.Status == message.Tentative
	},
	"Connect through a temporary key": func(l *keyLink) bool {
		_, temporary, err := ed25519.GenerateKey(nil)
		noError(l.c.t, err)
		d := auth.Delegate(auth.NewSigner(l.key), l.c.cfg.Cluster, auth.NewSigner(temporary).Public(), time.Now().Add(time.Hour).UnixMilli())
		identity, err := transport.NewDelegatingIdentity(l.key,
			func(wire.Digest, bool) (ed25519.PrivateKey, *auth.Delegation, error) { return temporary, d, nil })
		noError(l.c.t, err)
		return l.c.dial(l.key, identity, runningNode) != nil
	},
}

// documentedRights returns, by action and kind of key, what the manual allows.
func documentedRights(t *testing.T) map[string]map[string]bool {
	text, err := os.ReadFile("../docs/reference/key-rights.md")
	noError(t, err)
	_, table, _ := strings.Cut(string(text), "| Action | ")
	table, _, _ = strings.Cut(table, "\n\n")
	rows, rights := strings.Split(table, "\n"), map[string]map[string]bool{}
	cells := func(row string) []string { return strings.Split(strings.Trim(row, "| "), " | ") }
	for _, row := range rows[2:] {
		action := cells(row)[0]
		rights[action] = map[string]bool{}
		for i, kind := range cells(rows[0]) {
			rights[action][kind] = cells(row)[i+1] == "yes"
		}
	}
	return rights
}

func TestRightsOfEachKindOfKey(t *testing.T) {
	t.Parallel()
	c, rights := newRightsCluster(t), documentedRights(t)
	if listed, tested := slices.Sorted(maps.Keys(rights)), slices.Sorted(maps.Keys(linkActions)); !slices.Equal(listed, tested) {
		t.Fatalf("the manual lists %q, and the test tries %q", listed, tested)
	}
	revoked := c.dir.Policy.Client(auth.NewSigner(c.other).Public())
	c.command(&directory.RevokeClient{Key: revoked.Key, Name: revoked.Name})
	c.command(&directory.SetNodeState{Nodes: []int{leavingNode}, State: directory.Leaving})
	keys := map[string][]ed25519.PrivateKey{"Operator": {c.operator}, "Client": {c.key}, "Node": {c.nodeKey(hiddenNode)},
		"Retired": {c.replace(t, spareNode), c.nodeKey(leavingNode)}, "Outgoing": {c.replace(t, seatedNode)}, "Unknown": {newKey(t), c.other}}
	for kind := range rights["Connect"] {
		if keys[kind] == nil {
			t.Errorf("the test has no key of the kind %s", kind)
		}
		for i, key := range keys[kind] {
			l := c.dial(key, c.identity(key), runningNode)
			for action, try := range linkActions {
				got := l != nil && try(l)
				if l == nil && (action == "Open a tunnel" || action == "Connect through a temporary key") { // these make a connection of their own
					got = try(&keyLink{c: c, key: key})
				}
				if got != rights[action][kind] {
					t.Errorf("%s, key %d of the kind %s: got %t", action, i, kind, got)
				}
			}
		}
	}
}

func TestRetiredKeyGetsOnlyTheDirectory(t *testing.T) {
	t.Parallel()
	c := newRightsCluster(t)
	key := c.replace(t, spareNode)
	frames := []*wire.Frame{(&message.Probe{}).Frame(c.cfg), (&message.Watch{Keyspace: []byte("k")}).Frame(c.cfg),
		(&message.Read{Keyspace: pbft.ClusterKeyspace, Ops: [][]byte{[]byte(machineid.Query)}}).Frame(c.cfg), (&message.StateFetch{Part: message.StateHead}).Frame(c.cfg, 0),
		control.Packet{Body: &control.GetLineage{}}.Frame(control.AnyCluster)}
	for _, m := range control.Messages() {
		if strings.HasPrefix(fmt.Sprintf("%T", m), "*control.Get") {
			frames = append(frames, control.Packet{Body: m}.Frame(c.cfg.Cluster))
		}
	}
	for _, f := range c.dial(key, c.identity(key), runningNode).exchange(frames...) {
		switch p, _ := control.Decode(c.cfg.Cluster, f); p.Body.(type) { // other frames leave the body nil
		case *control.Hello, *control.DirectoryPage, *control.Route:
		default:
			t.Errorf("it gets a frame of kind %d with %T", f.Kind, p.Body)
		}
	}
}

func TestTunnelEndsWhenItsKeyIsReplaced(t *testing.T) {
	t.Parallel()
	c := newRightsCluster(t)
	tunnels := map[int]*keyLink{spareNode: c.tunnel(c.nodeKey(spareNode)), seatedNode: c.tunnel(c.nodeKey(seatedNode))}
	for id, l := range tunnels {
		if l == nil {
			t.Fatalf("node %d gets no tunnel", id)
		}
		c.replace(t, id)
	}
	for id, l := range tunnels {
		select {
		case <-l.ended:
		case <-c.ctx.Done():
			t.Errorf("the tunnel of node %d is still open", id)
		}
	}
}

// These keys are those that the other tests lack: unknown to the directory, destroyed, or replaced in this node's own group.
func TestStandingOfKeys(t *testing.T) {
	founder, successor := auth.PublicKey{1}, auth.PublicKey{2}
	for name, x := range map[string]struct {
		version uint64
		key     auth.PublicKey // that the directory lists
		former  []auth.PublicKey
		member  bool
	}{
		"replaced without a directory":    {0, founder, nil, false},
		"replaced before the directory":   {1, successor, nil, false},
		"destroyed":                       {1, founder, []auth.PublicKey{founder}, false},
		"replaced, but still this node's": {1, successor, []auth.PublicKey{founder}, true},
	} {
		p, n := &peers{known: map[int][]transport.Key{}}, &directory.Node{Former: x.former, State: directory.Active}
		n.Key = x.key
		p.admit([]auth.PublicKey{founder})
		p.admit([]auth.PublicKey{successor})
		p.listed.set(&directory.Snapshot{Version: x.version, Nodes: []*directory.Node{n}, Head: &directory.Head{}, Policy: &directory.Policy{}})
		if x.member {
			p.members.Store(&map[transport.Key]*peer{founder: {}})
		}
		o := p.serverOptions()
		if p.standing(founder) != retired || o.MayTunnel(founder) || o.Protected(founder) != x.member || o.Retired(founder) == x.member {
			t.Errorf("%s: standing %d, tunnels %t, protected %t, retired %t", name, p.standing(founder), o.MayTunnel(founder), o.Protected(founder), o.Retired(founder))
		}
		if x.version == 0 && p.standing(successor) != inUse {
			t.Errorf("%s: the new key is not in use", name)
		}
	}
}

// A node that was down while its key was replaced learns that only through these frames.
func TestRetiredKeyMayLearnWhatItHasMissed(t *testing.T) {
	old, cfg := auth.PublicKey{1}, &message.Config{Epoch: 1}
	n := &Node{peers: &peers{known: map[int][]transport.Key{0: {old, {2}}}}, replicas: []*replica{{first: &message.Config{}, cfg: cfg}}}
	frames := []*wire.Frame{(&message.Probe{}).Frame(&message.Config{}), (&message.Epochs{}).Frame(&message.Config{Group: 1})}
	for _, m := range []control.Message{&control.Hello{}, &control.GetDirectory{}, &control.DirectoryPage{}, &control.GetRoute{}} {
		frames = append(frames, control.Packet{Body: m}.Frame(cfg.Cluster))
	}
	for i, f := range frames {
		if !n.accepts(old, f) {
			t.Errorf("frame %d is ignored", i)
		}
	}
	// A control message names no epoch, so it must not pass for one of an earlier epoch.
	if n.accepts(old, (&message.Probe{}).Frame(cfg)) || n.accepts(old, control.Packet{Body: &control.GetVitals{}}.Frame(cfg.Cluster)) {
		t.Error("it may read the status of a group whose members have changed")
	}
}
