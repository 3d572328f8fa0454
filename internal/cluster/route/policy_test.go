package route_test

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/cluster/route"
)

// policySource is a node's copy of a directory with many clients, and the table of one of them.
type policySource struct {
	*directory.Directory
	t      *testing.T
	group0 *directorytest.Group
	node   *directory.Copy
	table  *route.Table
}

func host(number int) directory.Client {
	return directory.Client{Key: sha256.Sum256(fmt.Append(nil, number)), Name: fmt.Sprint("host-", number)}
}

func newPolicySource(t *testing.T) *policySource {
	f := &directory.Founding{Threshold: 1, Operators: []directory.Operator{{Key: directorytest.Signer(9).Public()}}, Policy: directory.FirstPolicy(protocol.Newest),
		Groups: []directory.FoundingGroup{{Nodes: []int{0, 1, 2, 3}, Ranges: directory.Everything()}}}
	for id := range 4 {
		f.Nodes = append(f.Nodes, directory.Identity{Node: placement.Node{Key: directorytest.Signer(id).Public(), Address: fmt.Sprint("node:", 1+id)}})
	}
	for number := range 500 {
		f.Policy.Put(host(number))
	}
	s := &policySource{Directory: directory.Edit(directory.Memory{}, 0), t: t, group0: directorytest.NewGroup(wire.Digest{1}, 0)}
	s.node = directory.NewCopy(f, s.group0.Epoch, auth.Ed25519{})
	s.table = route.NewTable(s.node.Clone(), auth.Ed25519{})
	s.Found(f, f.FirstEpoch(), nil)
	s.publish()
	check(t, s.learn(s.answer()))
	return s
}

func (s *policySource) publish() {
	stamp, rows := s.Commit()
	check(s.t, s.node.Apply(&directory.Update{Rows: rows, Certificate: s.group0.Certify(stamp)}))
}

func (s *policySource) add(number int) {
	check(s.t, s.Run(&directory.PutClient{Client: host(number)}))
	s.publish()
}

func (s *policySource) answer() *control.Route {
	return &control.Route{Certificate: s.node.Certificate, Rows: []directory.Proof{s.node.ProvePolicy(s.table.Path([]byte("a")).Request().Policy)}}
}

func (s *policySource) learn(r *control.Route) error {
	_, err := s.table.Learn(r)
	return err
}

func TestRoutesCarryOnlyTheChangedClients(t *testing.T) {
	s := newPolicySource(t)
	unchanged := s.answer()
	s.add(500)
	first, second := s.answer(), s.answer()
	for i, r := range []*control.Route{unchanged, first, second} {
		size := len(r.Rows[0].Row.Value)
		if check(t, s.learn(r)); size > 300 || len(r.Rows) != 1 || !r.Rows[0].Verify(r.Certificate.Summary().Directory.Root) {
			t.Fatalf("answer %d has a policy of %d bytes, and leaves %d rows", i, size, len(r.Rows))
		}
	}
	if s.table.Policy().Client(host(500).Key) == nil {
		t.Error("the client has missed a key")
	}

	late := s.answer()
	s.add(501)
	check(t, s.learn(s.answer()))
	if check(t, s.learn(late)); s.table.Policy().Number != s.node.Policy.Number {
		t.Errorf("after a late answer, the client has policy %d", s.table.Policy().Number)
	}
}

func TestReplayedPolicyIsNotTheBaseOfChanges(t *testing.T) {
	s := newPolicySource(t)
	old := &control.Route{Certificate: s.node.Certificate, Rows: []directory.Proof{s.node.ProvePolicy(0)}}
	s.add(500)
	check(t, s.learn(s.answer()))
	check(t, s.learn(old))
	if named, want := s.table.Path([]byte("a")).Request().Policy, s.node.Policy.Number; named != want || s.table.Policy().Number != want {
		t.Errorf("the client has policy %d and names %d, want %d", s.table.Policy().Number, named, want)
	}
}

func TestFalseChangeOfThePolicyIsRefused(t *testing.T) {
	s := newPolicySource(t)
	before := s.node.Policy
	check(t, s.Run(&directory.RevokeClient{Key: host(7).Key, Name: host(7).Name}))
	s.publish()
	r, change := s.answer(), before.ChangeTo(s.node.Policy)
	change.Removed = nil
	r.Rows[0].Row.Value = codec.Encode(change)
	if err := s.learn(r); !errors.Is(err, directory.ErrUnproven) || s.table.Policy().Number != before.Number {
		t.Errorf("a change that hides a revocation gives policy %d: %v", s.table.Policy().Number, err)
	}
}

func TestAdoptedPolicyReplacesTheKeptRow(t *testing.T) {
	s := newPolicySource(t)
	s.add(500)
	check(t, s.learn(s.answer()))
	s.add(501)
	s.table.Adopt(s.node.Snapshot, s.node.Epoch)
	check(t, s.learn(s.answer()))
}
