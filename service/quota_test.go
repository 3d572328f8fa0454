package service_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/node"
	"github.com/tagma-db/tagma/service"
)

// newsroom is a service with events, and with values that only take space.
type newsroom struct {
	*testing.T
	cluster *testcluster.Cluster
	client  *client.Client
}

var (
	reportNews = service.NewMethod[int, bool]("report")
	fileNews   = service.NewMethod[int, bool]("file")
	reported   = service.NewTopic[string]("reported")
	filed      = service.NewQueue[string]("filed")
)

// startNewsroom has the methods report, which emits so many events of 100 bytes, and file, which stores so many KiB.
func startNewsroom(t *testing.T, s *service.Service, quota string) *newsroom {
	reported.Allow(s, service.Anyone)
	reportNews.Handle(s, func(tx *service.Tx, count int) (bool, error) {
		for range count {
			reported.Emit(tx, strings.Repeat("r", 100))
		}
		return true, nil
	})
	fileNews.Handle(s, func(tx *service.Tx, size int) (bool, error) {
		filed.Push(tx, strings.Repeat("f", size<<10))
		return true, nil
	})
	g := testcluster.Genesis(1)
	g.Settings = map[string]string{"keyspace-quota": quota, "probe-interval": "100ms"}
	cluster := testcluster.Start(t, g, node.Options{Machine: s})
	return &newsroom{t, cluster, testcluster.Connect(t, cluster.Options).Keyspace("shop/news")}
}

func (n *newsroom) call(method service.Method[int, bool], amount int) {
	n.Helper()
	if _, err := method.Call(n.Context(), n.client, amount); err != nil {
		n.Fatal(err)
	}
}

// follow returns the error of a follower that starts at a position.
func (n *newsroom) follow(from uint64) error {
	for _, err := range reported.Follow(n.Context(), n.client, from) {
		return err
	}
	return n.Context().Err()
}

func (n *newsroom) refusesCallsAndKeepsEvents() {
	n.Helper()
	for range 4 {
		if _, err := reportNews.Call(n.Context(), n.client, 1); !errors.Is(err, client.ErrQuota) || client.Unknown(err) {
			n.Errorf("a call at the quota gives %v", err)
		}
	}
	if err := n.follow(1); err != nil {
		n.Errorf("a follower of the first event gets %v", err)
	}
}

func TestEventsStayAtASharedQuota(t *testing.T) {
	t.Parallel()
	n := startNewsroom(t, service.New("news"), "0")
	n.cluster.Submit(testcluster.Admin(t, n.cluster.Options), &directory.Configure{Name: "quota:shop/*", Value: "512KiB"})
	n.call(reportNews, 1000)
	other := n.client.Keyspace("shop/files")
	if _, err := fileNews.Call(t.Context(), other, 512); err != nil {
		t.Fatal(err)
	}
	testcluster.Await(t, func() error {
		if _, err := fileNews.Call(t.Context(), other, 0); !errors.Is(err, client.ErrQuota) {
			return fmt.Errorf("a call beyond the quota gives %v", err)
		}
		return nil
	})
	n.refusesCallsAndKeepsEvents()
}

func TestEventsStayAtAQuota(t *testing.T) {
	t.Parallel()
	n := startNewsroom(t, service.New("news"), "64KiB")
	n.call(reportNews, 1000)
	n.refusesCallsAndKeepsEvents()
}
