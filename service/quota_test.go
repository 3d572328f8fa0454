package service_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/node"
	"github.com/tagma-db/tagma/service"
)

func TestEventsGiveWayAtAQuota(t *testing.T) {
	s, g := service.New("notes"), testcluster.Genesis(1)
	g.Settings = map[string]string{"keyspace-quota": "64KiB"}
	announce, keep := service.NewMethod[string, bool]("announce"), service.NewMethod[string, bool]("keep")
	announced, kept := service.NewTopic[string]("announced"), service.NewQueue[string]("kept")
	announced.Allow(s, service.Anyone)
	announce.Handle(s, func(tx *service.Tx, note string) (bool, error) { announced.Emit(tx, note); return true, nil })
	keep.Handle(s, func(tx *service.Tx, note string) (bool, error) { kept.Push(tx, note); return true, nil })
	c := testcluster.Connect(t, testcluster.Start(t, g, node.Options{Machine: s}).Options)

	note := strings.Repeat("x", 16<<10)
	for i := range 10 {
		if _, err := announce.Call(t.Context(), c, note); err != nil {
			t.Fatalf("event %d of 16 KiB: %v", i, err)
		}
	}
	for _, err := range announced.Follow(t.Context(), c, 1) {
		if _, lost := errors.AsType[*client.EventsLostError](err); !lost {
			t.Errorf("a follower of the dropped events gets %v", err)
		}
		break
	}
	for i := range 5 { // other rows fill the quota as if there had been no events
		if _, err := keep.Call(t.Context(), c, note); (i < 4) != (err == nil) || err != nil && !errors.Is(err, client.ErrNoSpace) {
			t.Errorf("value %d of 16 KiB: %v", i, err)
		}
	}
}
