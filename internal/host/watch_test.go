package host

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/machine"
)

// writtenOnce is a machine whose keyspaces are all at version 1.
type writtenOnce struct{ peeker }

func (writtenOnce) Version(machine.Rows) uint64 { return 1 }

// A confined key registers a watch while the replica installs a state, and so has no policy.
func TestWatchIsJudgedByTheInstalledPolicy(t *testing.T) {
	keyspace := []byte("space")
	for name, c := range map[string]struct {
		after uint64
		next  func(*watchers)
	}{
		"a watch that is due": {0, func(ws *watchers) { ws.tell(keyspace) }},
		"a watch that waits":  {1, (*watchers).review},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLone(t)
			l.machine = writtenOnce{}
			l.open(false)
			l.done(l.request(1, 1, 0, "a"), "a")
			l.host.Plane().State().Policy.Put(directory.Client{Key: l.client.Public(), Rights: directory.Write, Keyspaces: []string{"other"}})
			ws := &l.host.watchers

			l.host.state.Partial = true
			ws.add(l.client.Public(), &message.Watch{Nonce: 1, Keyspace: keyspace, After: c.after})
			if len(ws.list) != 1 {
				t.Fatalf("%d watches wait during the installation, want 1", len(ws.list))
			}
			l.host.state.Partial = false

			c.next(ws)
			if !slices.Equal(l.refusals, []control.Reason{control.Denied}) || len(ws.list) != 0 {
				t.Errorf("got refusals %v and %d waiting watches, want one denial and none", l.refusals, len(ws.list))
			}
		})
	}
}
