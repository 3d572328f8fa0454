package client_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/bubble"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

// progressLimit is the documented five seconds, and the time for an answer.
const progressLimit = 5*time.Second + 100*time.Millisecond

func TestQuietWatchReportsProgressEveryFiveSeconds(t *testing.T) {
	bubble.Run(t, func(t *testing.T, network *bubble.Network) {
		cluster, _ := bubble.Create(t, network, testcluster.Genesis(1))
		cluster.Start(0, node.Options{})
		c := testcluster.Connect(t, cluster.Options)
		ctx, cancel := context.WithTimeout(t.Context(), 4*progressLimit)
		defer cancel()
		reports := 0
		err := c.FollowOf(ctx, 1, client.Selection{Keys: kv.Key([]byte("quiet")), Progress: new(client.Progress)}, func([]client.Revision, int64) error {
			reports++
			_, err := c.Execute(t.Context(), kv.Put{Key: []byte("other")})
			return err
		})
		if !errors.Is(err, context.DeadlineExceeded) || reports != 5 {
			t.Errorf("%d reports in 20 s, want one at the start and four more: %v", reports, err)
		}
	})
}

func (g *bulletinGroup) aQuietFollowerReportsProgress() {
	c := g.connect("quiet", nil)
	quiet := g.follow(c, client.EventOptions{Topics: []string{"rare"}, From: 1, Progress: true})
	defer quiet.stop()
	g.awaitPush(c)
	for range 3 {
		g.post("a", 1)
		posted := time.Now()
		if e, ok := <-quiet.events; !ok || e.Topic != "" || time.Since(posted) > progressLimit {
			g.Errorf("%v after an event of another topic, the follower gets %+v", time.Since(posted), e)
		}
	}
}
