package directory_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/cluster/placement"
)

// Numbers of keys. Nodes use their IDs.
const (
	operatorA = 9000 + iota
	operatorB
	operatorC
	stranger
)

const now = 1000

var (
	clusterID = wire.Digest{1}
	signer    = directorytest.Signer
)

func key(number int) auth.PublicKey { return signer(number).Public() }

func identity(number int) directory.Identity {
	return directory.Identity{Node: placement.Node{Key: key(number), Address: fmt.Sprintf("node-%d:7400", number)}}
}

// fixture is six nodes, three operators with threshold 2, and two groups, of which group 0 owns everything.
type fixture struct {
	*directory.Directory
	t        testing.TB
	store    directory.Memory
	founding *directory.Founding
	group0   *directorytest.Group
	source   *directory.Copy // of the last publish
}

func newFixture(t testing.TB) *fixture {
	f := &fixture{t: t, store: directory.Memory{}, group0: directorytest.NewGroup(clusterID, 0)}
	f.founding = &directory.Founding{Threshold: 2, Renewal: true,
		Operators: []directory.Operator{{Key: key(operatorA)}, {Key: key(operatorB)}, {Key: key(operatorC)}},
		Policy:    directory.Policy{Number: 1, Settings: directory.DefaultSettings()},
		Groups:    []directory.FoundingGroup{{Nodes: []int{0, 1, 2, 3}, Ranges: directory.Everything()}, {ID: 1, Nodes: []int{1, 2, 3, 4}}}}
	for id := range 6 {
		f.founding.Nodes = append(f.founding.Nodes, identity(id))
	}
	f.must(f.founding.Check())
	f.Directory, f.source = directory.Edit(f.store, now), f.newCopy()
	f.Found(f.founding, f.founding.FirstEpoch(), nil)
	f.publish()
	return f
}

func (f *fixture) newCopy() *directory.Copy {
	return directory.NewCopy(f.founding, directorytest.NewGroup(clusterID, 0).Epoch, auth.Ed25519{})
}

// publish commits and certifies the changes.
func (f *fixture) publish() *directory.Update {
	f.t.Helper()
	stamp, rows := f.Commit()
	u := &directory.Update{Closings: directory.Closings{List: f.group0.Epoch.Chain}, Rows: rows, Certificate: f.group0.Certify(stamp)}
	f.must(f.source.Apply(u))
	return u
}

func (f *fixture) advanceTo(time int64) {
	f.publish()
	f.Directory = directory.Edit(f.store, time)
}

func (f *fixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

// refuses checks that a change fails for a reason and leaves the directory as it was.
func (f *fixture) refuses(reason string, change func() error) {
	f.t.Helper()
	f.publish()
	err := change()
	if rows := f.publish().Rows; err == nil || !strings.Contains(err.Error(), reason) || len(rows) > 0 {
		f.t.Errorf("error %v and %d changed rows, want %q and none", err, len(rows), reason)
	}
}

// Renew opens a request and rotates the key at once.
func (f *fixture) Renew(cluster wire.Digest, r *directory.Renewal, v auth.Verifier) error {
	rotation, err := f.OpenRenewal(cluster, r, v)
	if err != nil {
		return err
	}
	return f.Rotate(rotation)
}

func (f *fixture) report(group uint64, edit func(*directory.Status)) {
	s := f.Group(group).Status
	s.Number++
	edit(&s)
	f.Report(group, s)
}

func (f *fixture) propose(c directory.Command, signers ...int) *directory.Proposal {
	p := &directory.Proposal{Cluster: clusterID, Previous: f.Head().LastCommand, Expires: now, Command: c}
	for _, number := range signers {
		p.Sign(signer(number))
	}
	return p
}

func (f *fixture) submit(p *directory.Proposal) func() error {
	return func() error { return f.Submit(clusterID, p, now, auth.Ed25519{}) }
}
