package recovercmd

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/bubble"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/node"
	"github.com/tagma-db/tagma/service"
)

var (
	addJob    = service.NewMethod[string, uint64]("add")
	jobsAdded = service.NewTopic[string]("added")
)

// jobs gives each job a token. Its releases differ in the longest name, which is not behind a version.
func jobs(longest int) *service.Service {
	s := service.New("jobs")
	addJob.Handle(s, func(tx *service.Tx, name string) (uint64, error) {
		if len(name) > longest {
			return 0, service.Error("too long")
		}
		jobsAdded.Emit(tx, name)
		return tx.NewToken(), nil
	})
	jobsAdded.Allow(s, service.Anyone)
	return s
}

// halfUpgraded is a group in virtual time whose first two nodes run a release that accepts longer names.
// The others' replies are lost for a while, so clients believe those two.
type halfUpgraded struct {
	*testcluster.Cluster
	t             *testing.T
	conn          *client.Client
	muted, stalls atomic.Bool
	lags          atomic.Bool // the upgraded nodes execute a while after the others
}

type lossyOutbox struct {
	host.Outbox
	c        *halfUpgraded
	upgraded bool
	after    func(message.Ticks, func())
}

func (o lossyOutbox) ToClient(key auth.PublicKey, f *wire.Frame) {
	if o.upgraded || !o.c.muted.Load() {
		o.Outbox.ToClient(key, f)
	}
}

func (o lossyOutbox) ToReplica(seat int, f *wire.Frame) {
	switch kind := message.Kind(f.Kind); {
	case kind == message.KindPrePrepare && o.c.stalls.Load():
	case kind == message.KindCommit && o.c.lags.Load() && seat < 2:
		o.after(10, func() { o.Outbox.ToReplica(seat, f) })
	default:
		o.Outbox.ToReplica(seat, f)
	}
}

func (c *halfUpgraded) options(longest int) node.Options {
	return node.Options{Machine: jobs(longest), Memory: 128 << 20,
		Behave: func(_ *message.Config, _ int, _ auth.Signer, next host.Outbox, after func(message.Ticks, func())) (host.Outbox, error) {
			return lossyOutbox{next, c, longest > 10, after}, nil
		}}
}

func (c *halfUpgraded) add(name string) uint64 {
	c.t.Helper()
	token, err := addJob.Call(c.t.Context(), c.conn, name)
	if err != nil {
		c.t.Fatalf("adding %q: %v", name, err)
	}
	return token
}

// follow returns the error with which a follower ends.
func (c *halfUpgraded) follow(from uint64) <-chan error {
	ended, conn := make(chan error, 1), testcluster.Connect(c.t, c.Options)
	ctx, cancel := context.WithTimeout(c.t.Context(), 5*time.Minute)
	go func() {
		defer cancel()
		for _, err := range jobsAdded.Follow(ctx, conn, from) {
			if err != nil {
				ended <- err
			}
		}
	}()
	return ended
}

func newHalfUpgraded(t *testing.T, n *bubble.Network, nodes int) *halfUpgraded {
	g := testcluster.Genesis(nodes)
	g.Demo, g.Settings = true, map[string]string{"remove-liars": "off"}
	c := &halfUpgraded{t: t}
	c.Cluster, _ = bubble.Create(t, n, g)
	c.Options.Timeout = 30 * time.Second
	return c
}

// split starts the first nodes. It returns a token that only the upgraded ones have handed out, and a follower that has seen its event.
func (c *halfUpgraded) split(running int) (lost uint64, follower <-chan error) {
	t := c.t
	for id := range running {
		if id >= 2 {
			c.Start(id, c.options(10))
		} else if o := c.options(100); running < 6 {
			c.Start(id, o)
		} else { // it exits when it is outvoted
			o.Dir = c.NodeDir(id)
			ctx, cancel := context.WithCancel(context.Background())
			stopped := make(chan error)
			go func() { stopped <- node.Run(ctx, o) }()
			t.Cleanup(func() { cancel(); t.Logf("node %d has stopped: %v", id, <-stopped) })
		}
	}
	c.conn = testcluster.Connect(t, c.Options)
	c.add("first")
	follower = c.follow(1)
	<-time.After(5 * time.Second) // in virtual time, so that state is stable by then
	c.muted.Store(true)
	lost = c.add("a name that is too long")
	c.muted.Store(false)
	return lost, follower
}

// restart stops nodes, and then starts them with the old release.
func (c *halfUpgraded) restart(ids ...int) {
	c.Stop(ids...)
	c.stalls.Store(false)
	for _, id := range ids {
		c.Start(id, c.options(10))
	}
}

func (c *halfUpgraded) wantJump(lost uint64, follower <-chan error) {
	c.t.Helper()
	for range 10 { // more events than were lost, so that every lost position could exist again
		if token := c.add("next"); token <= lost {
			c.t.Fatalf("token %d is handed out after %d", token, lost)
		}
	}
	for name, ended := range map[string]<-chan error{"running": follower, "resumed": c.follow(lost)} {
		if err := <-ended; !errors.As(err, new(*client.EventsLostError)) {
			c.t.Errorf("the %s follower ends with: %v", name, err)
		}
	}
}

func TestRestartAfterStatesDifferMakesTokensJump(t *testing.T) {
	for name, test := range map[string]struct {
		restarted []int
		stalls    bool // nothing is ordered between the last write and the restart
		down      int  // of six members, if any
	}{
		"all restart":           {restarted: []int{0, 1, 2, 3}},
		"only the new restart":  {restarted: []int{0, 1}},
		"before any statement":  {restarted: []int{0, 1, 2, 3}, stalls: true},
		"some never restarting": {restarted: []int{0, 1}, stalls: true},
		"a sixth is down":       {restarted: []int{0, 1, 2, 3, 4}, down: 1},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Run(t, func(t *testing.T, n *bubble.Network) {
				c := newHalfUpgraded(t, n, 4+2*test.down)
				lost, follower := c.split(4 + test.down)
				c.stalls.Store(test.stalls)
				<-time.After(10 * time.Second)
				c.restart(test.restarted...)
				c.wantJump(lost, follower)
			})
		})
	}
}

// One zone of three has two of six nodes. The other four are a quorum, but two replies acknowledge a write.
func TestOutvotedZoneMakesTokensJump(t *testing.T) {
	for name, lags := range map[string]bool{"it signs first": false, "the certificate comes first": true} {
		t.Run(name, func(t *testing.T) {
			bubble.Run(t, func(t *testing.T, n *bubble.Network) {
				c := newHalfUpgraded(t, n, 6)
				c.lags.Store(lags)
				lost, follower := c.split(6)
				<-time.After(30 * time.Second)
				c.wantJump(lost, follower)
			})
		})
	}
}
