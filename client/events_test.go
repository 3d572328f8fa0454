package client_test

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"errors"
	"iter"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/lab/bulletin"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/bubble"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node"
)

// bulletinGroup is four nodes of a bulletin.Machine in virtual time. Node 3 falsifies the events that it sends.
type bulletinGroup struct {
	*testing.T
	cluster *testcluster.Cluster
	writer  *client.Client
	lies    atomic.Int64
}

// eventForger turns "true" into "fake" in all that a replica tells its clients.
type eventForger struct {
	host.Outbox
	lies *atomic.Int64
}

func (o eventForger) ToClient(to auth.PublicKey, f *wire.Frame) {
	if bytes.Contains(f.Body, []byte("true")) && message.Kind(f.Kind) != message.KindReply {
		o.lies.Add(1)
		f = wire.Encode(f.Header, bytes.ReplaceAll(f.Body, []byte("true"), []byte("fake")))
	}
	o.Outbox.ToClient(to, f)
}

func TestEvents(t *testing.T) {
	bubble.Run(t, func(t *testing.T, network *bubble.Network) {
		genesis := testcluster.Genesis(4)
		genesis.Demo = true
		g := &bulletinGroup{T: t}
		g.cluster, _ = bubble.Create(t, network, genesis)
		for id := range 3 {
			g.cluster.Start(id, node.Options{Machine: bulletin.Machine{}})
		}
		g.cluster.Start(3, node.Options{Machine: bulletin.Machine{},
			Behave: func(_ *message.Config, _ int, _ auth.Signer, next host.Outbox, _ func(message.Ticks, func())) (host.Outbox, error) {
				return eventForger{next, &g.lies}, nil
			}})
		writer := testcluster.Connect(t, g.cluster.Options)
		for _, step := range []struct {
			name string
			test func()
		}{
			{"pushed", g.eventsArePushedAndNotRead}, {"polled", g.aFollowerBehindACoordinatorPolls}, {"versioned", g.readsFitTheirEvents},
			{"refused", g.aRefusalEndsAFollower}, {"compacted", g.compactionEndsOnlyWhoIsBehind}, {"deleted", g.aDeletionEndsAFollower},
			{"rights", g.rightsOfKeysApply}, {"awaited", g.aNewerVersionIsAwaited}, {"misused", g.misuseIsRefused},
			{"quiet", g.aQuietFollowerReportsProgress},
		} {
			t.Log(step.name)
			g.writer = writer.Keyspace(step.name)
			step.test()
		}
		if g.lies.Load() == 0 {
			t.Error("the liar has not lied")
		}
	})
}

// connect returns a client of the present keyspace with links of its own.
func (g *bulletinGroup) connect(keyspace string, change func(*client.Options)) *client.Client {
	o := g.cluster.Options
	if o.Keyspace = keyspace; change != nil {
		change(&o)
	}
	return testcluster.Connect(g.T, o)
}

func (g *bulletinGroup) do(op bulletin.Op) uint64 {
	g.Helper()
	result, err := g.writer.Do(g.Context(), op.Encode())
	if err != nil {
		g.Error(err)
	}
	return bulletin.Number(result)
}

func (g *bulletinGroup) post(topic string, count uint8) {
	g.Helper()
	g.do(bulletin.Op{Verb: bulletin.Post, Topic: topic, N: count, Value: []byte("true")})
}

// eventQueue is a follower in the background.
type eventQueue struct {
	*testing.T
	events chan machine.Event
	err    error // valid once events is closed
	stop   func()
}

func (g *bulletinGroup) follow(c *client.Client, o client.EventOptions) *eventQueue {
	ctx, cancel := context.WithTimeout(g.Context(), time.Hour)
	q := &eventQueue{T: g.T, events: make(chan machine.Event, 1<<12), stop: cancel}
	go func(all iter.Seq2[machine.Event, error]) {
		defer close(q.events)
		for e, err := range all {
			if q.err = err; err == nil {
				q.events <- e
			}
		}
	}(c.Events(ctx, o))
	return q
}

// expect takes the events of a topic that have the numbers first to last, and returns the last position.
func (q *eventQueue) expect(topic string, first, last uint64) (position uint64) {
	q.Helper()
	for n := first; n <= last; n++ {
		e, ok := <-q.events
		if !ok || e.Topic != topic || bulletin.Number(e.Value) != n || string(e.Value[8:]) != "true" || e.Position <= position || e.Time == 0 {
			q.Fatalf("got %+v, want event %d of %q after position %d; open: %t", e, n, topic, position, ok)
		}
		position = e.Position
	}
	return position
}

// end returns the error that follows, and requires that no event comes before it.
func (q *eventQueue) end() error {
	q.Helper()
	if e, ok := <-q.events; ok {
		q.Fatalf("got %+v, want an error", e)
	}
	return q.err
}

func (q *eventQueue) lost() (next uint64) {
	q.Helper()
	lost, ok := errors.AsType[*client.EventsLostError](q.end())
	if !ok {
		q.Fatalf("got %v, want lost events", q.err)
	}
	return lost.Next
}

func (g *bulletinGroup) awaitPush(c *client.Client) {
	g.Helper()
	testcluster.Until(g, "the follower is subscribed", func() bool { s := c.WatchStats(); return s.Subscriptions == 1 && s.Polling == 0 })
	<-time.After(time.Second) // for its opening
}

func (g *bulletinGroup) eventsArePushedAndNotRead() {
	g.post("a", 3)
	for range 10 { // more than a page
		g.post("other", 250)
	}
	g.post("b", 1)
	c := g.connect("pushed", nil)
	q := g.follow(c, client.EventOptions{Topics: []string{"b", "a", "b"}, From: 1})
	defer q.stop()
	q.expect("a", 1, 3)
	q.expect("b", 1, 1)
	g.awaitPush(c)
	agreed, ordered := c.Reads()
	for n := range uint64(5) {
		g.post("a\x00", 1)
		g.do(bulletin.Op{Verb: bulletin.Touch})
		g.post("a", 2)
		q.expect("a", 4+2*n, 5+2*n)
	}
	if a, o := c.Reads(); a != agreed || o != ordered || c.WatchStats().Fallbacks != 0 {
		g.Errorf("the follower has read %d times, with %+v", a+o-agreed-ordered, c.WatchStats())
	}
	g.cluster.Stop(0) // the primary
	g.cluster.Start(0, node.Options{Machine: bulletin.Machine{}})
	g.post("b", 2)
	q.expect("b", 2, 3)
}

func (g *bulletinGroup) aFollowerBehindACoordinatorPolls() {
	c := g.connect("polled", func(o *client.Options) { o.Coordinators = []int{1} })
	g.post("a", 1)
	q := g.follow(c, client.EventOptions{Topics: []string{"a"}})
	defer q.stop()
	for n := range uint64(3) {
		g.post("other", 1)
		g.post("a", 1)
		q.expect("a", n+2, n+2)
	}
	if _, ordered := c.Reads(); ordered == 0 || c.WatchStats().Subscriptions != 0 {
		g.Errorf("%d reads were ordered, with %+v", ordered, c.WatchStats())
	}
}

func (g *bulletinGroup) readsFitTheirEvents() {
	const posts = 30
	var writing sync.WaitGroup
	defer writing.Wait()
	writing.Go(func() {
		for range posts {
			g.post("a", 2)
		}
	})
	direct, relayed := g.connect("versioned", nil), g.connect("versioned", func(o *client.Options) { o.Coordinators = []int{2} })
	var checks []func()
	for _, c := range []*client.Client{direct, relayed, direct, relayed, direct} {
		result, version, err := c.ReadVersioned(g.Context(), bulletin.Op{Verb: bulletin.Count, Topic: "a"}.Encode())
		if err != nil || bulletin.Number(result) != version {
			g.Fatalf("got the count %d at version %d, %v", bulletin.Number(result), version, err)
		}
		q := g.follow(c, client.EventOptions{Topics: []string{"a"}, From: version + 1})
		defer q.stop()
		checks = append(checks, func() { q.expect("a", version+1, 2*posts) })
	}
	for _, check := range checks {
		check()
	}
	for e, err := range direct.Events(g.Context(), client.EventOptions{Topics: []string{"a"}, From: 1}) {
		if e.Position != 1 || err != nil {
			g.Errorf("the first event is at %d: %v", e.Position, err)
		}
		break // a further item would panic
	}
}

func (g *bulletinGroup) aRefusalEndsAFollower() {
	c, o := g.connect("refused", nil), client.EventOptions{Topics: []string{"a", "b"}, From: 1}
	key := g.cluster.Options.Key.Public().(ed25519.PublicKey)
	q := g.follow(c, o)
	g.awaitPush(c)
	g.do(bulletin.Op{Verb: bulletin.Ban, Topic: "other", Value: key})
	g.post("a", 1)
	q.expect("a", 1, 1)
	g.do(bulletin.Op{Verb: bulletin.Ban, Topic: "b", Value: key})
	for _, q := range []*eventQueue{q, g.follow(c, o), g.follow(c, client.EventOptions{Topics: o.Topics})} {
		if err := q.end(); !errors.Is(err, client.ErrFollowRefused) {
			g.Errorf("got %v, want a refusal", err)
		}
	}
}

func (g *bulletinGroup) compactionEndsOnlyWhoIsBehind() {
	c := g.connect("compacted", nil)
	quiet := g.follow(c, client.EventOptions{Topics: []string{"rare"}, From: 1, Progress: true})
	defer quiet.stop()
	g.awaitPush(c)
	g.post("a", 10)
	g.do(bulletin.Op{Verb: bulletin.Compact, N: 3})
	if e := <-quiet.events; e.Topic != "" || e.Position != 11 {
		g.Errorf("after a compaction, a quiet follower gets %+v", e)
	}
	next := g.follow(c, client.EventOptions{Topics: []string{"a"}, From: 7}).lost()
	q := g.follow(c, client.EventOptions{Topics: []string{"a"}, From: next})
	defer q.stop()
	q.expect("a", 8, 10)
	if next := g.follow(c, client.EventOptions{Topics: []string{"a"}, From: 13}).lost(); next != 12 {
		g.Errorf("a follower that is ahead of the keyspace is to go on at %d", next)
	}
}

func (g *bulletinGroup) submit(command directory.Command) {
	g.cluster.Submit(testcluster.Admin(g.T, g.cluster.Options), command)
}

func (g *bulletinGroup) aDeletionEndsAFollower() {
	c := g.connect("deleted", nil)
	g.post("a", 2)
	q := g.follow(c, client.EventOptions{Topics: []string{"a"}, From: 1})
	q.expect("a", 1, 2)
	g.awaitPush(c)
	g.submit(&directory.RunTask{Kind: directory.DeleteKeyspace, Keyspace: []byte("deleted")})
	q = g.follow(c, client.EventOptions{Topics: []string{"a"}, From: q.lost()})
	defer q.stop()
	g.post("a", 1)
	q.expect("a", 1, 1)
}

func (g *bulletinGroup) rightsOfKeysApply() {
	key := ed25519.NewKeyFromSeed(bytes.Repeat([]byte{7}, ed25519.SeedSize))
	public := auth.PublicKey(key.Public().(ed25519.PublicKey))
	g.submit(&directory.PutClient{Client: directory.Client{Key: public, Name: "reader"}})
	<-time.After(time.Second) // until the group has the policy
	direct := g.connect("rights", func(o *client.Options) { o.Key = key })
	relayed := g.connect("rights", func(o *client.Options) { o.Key, o.Coordinators = key, []int{1} })
	o := client.EventOptions{Topics: []string{"a"}, From: 1}
	queues := []*eventQueue{g.follow(direct, o), g.follow(relayed, o)}
	g.awaitPush(direct)
	g.post("a", 1)
	for _, q := range queues {
		q.expect("a", 1, 1)
	}
	g.submit(&directory.RevokeClient{Key: public, Name: "reader"})
	<-time.After(time.Second)
	g.post("a", 1)
	for _, q := range queues {
		if err := q.end(); !errors.Is(err, client.ErrDenied) {
			g.Errorf("the follower with a revoked key ends with %v", err)
		}
	}
}

func (g *bulletinGroup) aNewerVersionIsAwaited() {
	g.post("a", 2)
	var version atomic.Uint64
	var waiting sync.WaitGroup
	waiting.Go(func() {
		reached, err := g.writer.AwaitVersion(g.Context(), 2)
		if version.Store(reached); err != nil {
			g.Error(err)
		}
	})
	<-time.After(time.Second)
	synctest.Wait()
	early := version.Load()
	g.do(bulletin.Op{Verb: bulletin.Touch})
	if waiting.Wait(); early != 0 || version.Load() != 3 {
		g.Errorf("got version %d before the write and %d after it", early, version.Load())
	}
}

func (g *bulletinGroup) misuseIsRefused() {
	for _, o := range []client.EventOptions{{}, {Topics: []string{""}}, {Topics: []string{"a"}, From: 1 << 63}, {Topics: []string{string(make([]byte, 129))}}} {
		if _, ok := g.follow(g.writer, o).end().(*client.Error); !ok {
			g.Errorf("%+v is not refused", o)
		}
	}
	_, _, err := g.writer.ReadVersioned(g.Context(), bulletin.Op{Verb: bulletin.Post, Topic: "a", N: 1}.Encode())
	if count := g.do(bulletin.Op{Verb: bulletin.Count, Topic: "a"}); err == nil || count != 0 {
		g.Errorf("a write as a versioned read ends with %v, and has posted %d events", err, count)
	}
}

func TestTheKeyValueStorePublishesNoEvents(t *testing.T) {
	t.Parallel()
	c := open(t, startNodes(t, 1, nil), time.Minute)
	var last error
	for _, err := range c.Events(t.Context(), client.EventOptions{Topics: []string{"a"}, From: 1}) {
		last = err
	}
	if !errors.Is(last, errors.ErrUnsupported) {
		t.Errorf("got %v, want that events are unsupported", last)
	}
}

func TestFollowersLearnWhatARestoreHasReplaced(t *testing.T) {
	t.Parallel()
	nodes := node.Options{Machine: bulletin.Machine{}}
	g := &bulletinGroup{T: t, cluster: testcluster.Start(t, testcluster.Genesis(1), nodes)}
	g.writer = testcluster.Connect(t, g.cluster.Options)
	from := func(position uint64) *eventQueue {
		return g.follow(g.writer, client.EventOptions{Topics: []string{"a"}, From: position})
	}
	operator, backup, restored := filepath.Join(g.cluster.Dir, "operator"), filepath.Join(t.TempDir(), "backup"), filepath.Join(t.TempDir(), "new")
	g.post("a", 2)
	if _, err := node.BackupCluster(t.Context(), client.Options{Dir: operator, Timeout: time.Minute}, backup, nil); err != nil {
		t.Fatal(err)
	}
	g.post("a", 1)
	running := from(1)
	seen := running.expect("a", 1, 3)
	asleep, stop := iter.Pull2(testcluster.Connect(t, g.cluster.Options).Events(t.Context(), client.EventOptions{Topics: []string{"a"}, From: seen}))
	defer stop()
	if e, err, _ := asleep(); err != nil || e.Position != seen {
		t.Fatalf("got %+v, %v", e, err)
	}
	g.cluster.StopAll()
	if _, err := node.RestoreContext(t.Context(), nodes.Machine, backup, node.NewCluster{Dir: restored, Operator: operator}); err != nil {
		t.Fatal(err)
	}
	g.cluster.StartDir(filepath.Join(restored, "node-0"), nodes)
	defer g.cluster.StopAll()
	next := running.lost()
	g.post("a", 2)
	if resumed := from(seen + 1).lost(); resumed != next {
		t.Errorf("a follower that resumes is to go on at %d, and one that was running at %d", resumed, next)
	}
	_, err, _ := asleep()
	if lost, ok := errors.AsType[*client.EventsLostError](err); !ok || lost.Next != next {
		t.Errorf("a follower that wakes after later writes gets %v, and must go on at %d", err, next)
	}
	from(next).expect("a", 3, 4)
	from(1).expect("a", 1, 4)
	unaware, err := client.Open(g.cluster.Options) // it learns of the restore only while it follows
	if err != nil {
		t.Fatal(err)
	}
	defer unaware.Close()
	g.follow(unaware, client.EventOptions{Topics: []string{"a"}, From: 1}).expect("a", 1, 4)
}
