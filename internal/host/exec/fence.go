package exec

import (
	"bytes"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/events"
	"github.com/tagma-db/tagma/machine"
)

func (*controlled) listed(auth.PublicKey) bool { return true }

func (c *controlled) fenceRead(client auth.PublicKey, keyspace []byte) control.Reason {
	switch s := c.state; {
	case bytes.Equal(keyspace, pbft.ClusterKeyspace):
		if !s.Admits(c.x.Env(), client) {
			return control.Denied
		}
	case c.grants(client, keyspace).Highest() == machine.NoRight:
		return control.Denied
	default:
		if _, served := s.Serves(keyspace); !served || !c.x.hasMachine() {
			return control.NotServed
		}
	}
	return control.Allowed
}

func (c *controlled) fence(q *message.Request) control.Reason {
	if bytes.Equal(q.Keyspace, pbft.ClusterKeyspace) {
		if !c.x.Owns(q) {
			return control.NotServed
		}
	} else if c.readOnlyClient(q.Client, q.Keyspace) && c.x.hasMachine() && !onlyReads(c.x.Machine, c.newCall(q.Keyspace, q.Client, c.x.Protocol()), q) {
		return control.Denied
	}
	return c.fenceRead(q.Client, q.Keyspace)
}

func (x *Executor) enforcesGrants() bool {
	_, enforces := x.Machine.(machine.GrantEnforcer)
	return enforces
}

// grants returns a client's rights in a keyspace. If the machine cannot enforce a
// prefix or create, as after a restore with another program, the client lacks them.
func (c *controlled) grants(key auth.PublicKey, keyspace []byte) machine.Grants {
	g := c.state.Policy.Client(key).GrantsIn(keyspace)
	if !c.x.enforcesGrants() {
		g.Prefixes = nil
		if g.All == machine.RightCreate {
			g.All = machine.RightRead
		}
	}
	return g
}

// readOnlyClient reports whether a client may change nothing at all, or may only read in a keyspace.
func (c *controlled) readOnlyClient(key auth.PublicKey, keyspace []byte) bool {
	return !c.state.Policy.Client(key).Has(directory.Create) || c.grants(key, keyspace).Highest() == machine.RightRead
}

// seesAllData is false for a mere client of all keyspaces, which may be unable to read anything without a login.
func (c *controlled) seesAllData(key auth.PublicKey) bool {
	policy := c.state.Policy
	return policy.Client(key).Has(directory.Backup) || slices.Contains(policy.Operators, key) || slices.Contains(c.x.epoch.Config.Members, key)
}

func (c *controlled) throttled(q *message.Request) bool {
	return c.state.Throttles(q.Keyspace) && c.state.Delays(c.x.Env(), q.Keyspace, q.Client) && c.pays(q)
}

// pays reports whether a move may hold a request back: one that grows its keyspace, or from
// protocol 3 on one of a read-only key, whose cached results must be copied too.
func (c *controlled) pays(q *message.Request) (grows bool) {
	if bytes.Equal(q.Keyspace, pbft.ClusterKeyspace) {
		return false
	}
	grows = c.x.Has(protocol.PacedMoves) && c.readOnlyClient(q.Client, q.Keyspace)
	m, ok := c.x.Machine.(machine.Saver)
	q.Each(func(op []byte) { grows = grows || !ok || m.Grows(op) && known(m, c.x.Protocol(), op) })
	return grows
}

// onlyReads reports whether the machine calls every operation of a request a read or a
// login. That follows from the operation alone, so it is asked about an empty keyspace.
func onlyReads(m machine.Machine, call machine.Call, q *message.Request) bool {
	reader, reads := m.(machine.Reader)
	logins, _ := m.(machine.Authenticator)
	var rows noRows
	q.Each(func(op []byte) {
		if call.Op = op; reads && !events.Handles(m, call) && (logins == nil || !logins.IsLogin(op)) {
			_, _, reads = reader.Read(&rows, call)
		}
	})
	return reads && !rows.wrote
}

// noRows is an empty keyspace that only notes writes.
type noRows struct{ wrote bool }

func (r *noRows) Set(_, _ []byte)                              { r.wrote = true }
func (r *noRows) Add(_, _ []byte)                              { r.wrote = true }
func (r *noRows) Delete([]byte)                                { r.wrote = true }
func (*noRows) Get([]byte) ([]byte, bool)                      { return nil, false }
func (*noRows) First([]byte, int) (key, value []byte, ok bool) { return nil, nil, false }
func (*noRows) Scan(_, _ []byte, _ func(_, _ []byte) bool)     {}
func (*noRows) ScanBack(_, _ []byte, _ func(_, _ []byte) bool) {}
