package machineid

import (
	"cmp"
	"context"
	"sync"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/transport"
)

// Query is the read of the cluster keyspace that a node answers with its ID.
const Query = "machine?"

// Group is a group whose members can be asked for their machine.
type Group struct {
	Config    *message.Config
	Members   *placement.Configuration
	Addresses map[int]string      // overrides, by member
	Identity  *transport.Identity // of a client, or of a member, which is then not asked
}

// Ask returns the ID that f+1 members report. It returns the zero ID once ctx ends
// or every member has answered otherwise or could not be reached.
func (g Group) Ask(ctx context.Context) ID { return g.ask(ctx, false) }

// Await is Ask that keeps trying the members that cannot be reached.
func (g Group) Await(ctx context.Context) ID { return g.ask(ctx, true) }

func (g Group) ask(ctx context.Context, patient bool) ID {
	query := (&message.Read{Keyspace: pbft.ClusterKeyspace, Ops: [][]byte{[]byte(Query)}}).Frame(g.Config).Raw()
	inbox, failed := transport.NewInbox(0), make(chan transport.Key, len(g.Members.Nodes))
	defer inbox.Close()
	pending, votes := map[transport.Key]bool{}, map[ID]int{}
	for id, member := range g.Members.Nodes {
		if member.Key == g.Identity.Key() {
			continue
		}
		pending[member.Key] = true
		fail := sync.OnceFunc(func() { failed <- member.Key })
		defer transport.Dial(transport.DialOptions{Address: cmp.Or(g.Addresses[id], member.Address), Want: member.Key, Identity: g.Identity, Inbox: inbox,
			Up:    func(l *transport.Link) { l.Send(query) },
			Event: func(transport.Event) { fail() },
		}).Close()
	}
	for len(pending) > 0 {
		select {
		case <-ctx.Done():
			return ID{}
		case key := <-failed:
			if !patient {
				delete(pending, key)
			}
		case <-inbox.Ready():
		}
		for _, r := range inbox.Drain(nil, len(pending)) {
			if f, err := wire.Decode(r.Frame); err == nil && f.Kind == control.Kind {
				continue // a node greets new connections with its directory version
			}
			if id := g.decode(r.Frame); pending[r.From.Key()] && id.Kind != "" {
				if votes[id]++; votes[id] >= g.Config.Size().Weak() {
					return id
				}
			}
			delete(pending, r.From.Key())
		}
	}
	return ID{}
}

func (g Group) decode(frame []byte) ID {
	f, err := wire.Decode(frame)
	if err != nil {
		return ID{}
	}
	if m, err := message.Decode(g.Config, f); err == nil {
		if a, ok := m.ReadAnswer(); ok && len(a.Items) == 1 {
			return Parse(string(a.Items[0].Result))
		}
	}
	return ID{}
}
