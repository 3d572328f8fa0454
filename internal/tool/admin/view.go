package admin

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
)

// The warnings of View.
const (
	WarningNoAnswer = "no node answers: these are the members last recorded in this client directory"
	WarningNoQuorum = "no quorum of group 0 answers this host: this is the newest directory that a node has, and it may be outdated"
)

// View returns the best directory available: the current one, else the newest that a
// node has, else the one on disk. The warning is empty only in the first case.
// It fails only if the key is refused, the cluster's protocol version is too old, or ctx is cancelled.
func (c *Conn) View(ctx context.Context) (_ *directory.Snapshot, warning string, _ error) {
	switch _, err := c.Latest(ctx); {
	case errors.Is(err, client.ErrDenied):
		return nil, "", err
	case err != nil:
		warning = WarningNoAnswer
	default:
		if err := c.confirm(ctx); errors.Is(err, errors.ErrUnsupported) {
			return nil, "", err
		} else if err != nil {
			warning = WarningNoQuorum
		}
	}
	if err := Interrupted(ctx); err != nil {
		return nil, "", err
	}
	s := *c.share()
	if s.Version == 0 { // the epochs on disk may be newer than the genesis
		root := *s.Groups[0]
		root.Seats.Members = c.root.ControlPlane().Members()
		s.Groups, s.Nodes = append([]*directory.Group{&root}, s.Groups[1:]...), slices.Clone(s.Nodes)
		for id, member := range root.Seats.Members.Nodes[:min(len(root.Seats.Nodes), len(root.Seats.Members.Nodes))] {
			n := *s.Nodes[id]
			n.Node, s.Nodes[id] = member, &n
		}
	}
	return &s, warning, nil
}

// confirm fetches the current directory, unless too few of group 0 are connected.
func (c *Conn) confirm(ctx context.Context) error {
	probing, cancel := sshagent.WithTimeout(ctx, stragglerTime)
	defer cancel()
	up := slices.DeleteFunc(c.root.Probe(probing), func(p client.Probe) bool { return !p.Connected && p.Failure != "" })
	reading, cancel := sshagent.WithTimeout(ctx, c.confirmTimeout(len(up) >= c.root.Config().Size().Quorum()))
	defer cancel()
	_, err := c.Directory(reading)
	return err
}

// confirmTimeout is short if group 0 looks lost, so that commands answer quickly in an outage. A
// host that works through coordinators cannot tell that from its own connections.
func (c *Conn) confirmTimeout(reachesQuorum bool) time.Duration {
	if reachesQuorum || len(c.coordinators) > 0 {
		return c.timeout
	}
	return min(c.timeout, time.Second)
}

// SaveHistory records in the directory of an identity how the cluster has changed since
// its genesis, so that the identity finds the nodes when the first ones are gone.
func (c *Conn) SaveHistory(dir string) error { return c.SaveHistoryFor(dir, c.key.Public()) }

// SaveHistoryFor is SaveHistory with no more of the cluster's directory than a key may read. An unknown
// key gets what all confined clients may.
func (c *Conn) SaveHistoryFor(dir string, reader auth.PublicKey) error {
	have, err := files.ReadClientDirectory(dir, c.Genesis())
	if err != nil {
		return err
	}
	c.share()
	c.mu.Lock()
	s, export := c.copy.Snapshot, c.copy.For(reader).Export()
	c.mu.Unlock()
	if len(export.Closings.List) > len(have.Epoch.Chain) {
		err = files.WriteEpochs(dir, export.Closings.List)
	}
	if completes := s.Version == have.Version && !have.Suits(reader); err == nil && (s.Version > have.Version || completes) {
		err = files.WriteDirectory(dir, export)
	}
	return err
}
