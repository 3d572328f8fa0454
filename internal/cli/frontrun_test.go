package cli

import (
	"bytes"
	"cmp"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/outcome"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testport"
	"github.com/tagma-db/tagma/internal/transport"
	"github.com/tagma-db/tagma/node"
)

// TestProposalThatAnotherPartySubmitsFirst has another key submit proposals just before the
// operator's own request is sent, as a faulty primary can.
func TestProposalThatAnotherPartySubmitsFirst(t *testing.T) {
	// The history records so long a command only by the digest of its proposal.
	long := &directory.SetAddresses{Nodes: slices.Repeat([]directory.NodeAddress{{Node: 9, Address: strings.Repeat("a", 200)}}, 50)}
	g := stillGenesis(1)
	c, ctx := testcluster.Start(t, g, node.Options{}), t.Context()
	operator := testcluster.Admin(t, client.Options{Genesis: g, Key: c.Key("operator")})
	other := testcluster.Admin(t, c.Options)
	for _, x := range []struct {
		command          directory.Command
		copied, followed bool
		code             int
		says             string
	}{
		{&directory.Configure{Name: "view-timeout", Value: "2s"}, true, false, exitDone, ""},
		{&directory.Configure{Name: "nothing", Value: "1"}, true, false, exitFailed, "nothing"},
		{&directory.Configure{Name: "view-timeout", Value: "3s"}, true, true, exitUnknown, "may have run"},
		{&directory.Configure{Name: "view-timeout", Value: "4s"}, false, true, exitFailed, "outdated"},
		{long, true, false, exitFailed, "node 9"},
	} {
		s, err := operator.Directory(ctx)
		if err != nil {
			t.Fatal(err)
		}
		p, err := operator.Approve(s, x.command, operator.Key())
		if err != nil {
			t.Fatal(err)
		}
		if x.copied {
			if err := other.Submit(ctx, p); (err != nil) != (x.code == exitFailed) {
				t.Fatalf("the copy of %s: %v", x.command, err)
			}
		}
		if x.followed {
			c.Submit(other, &directory.ChangeOperators{Threshold: 1})
		}
		var record outcome.Record
		if v := record.Judge(operator.Submit(outcome.With(ctx, &record), p)); v.Code != x.code || !strings.Contains(v.Cause, x.says) {
			t.Errorf("%+v: %+v", x, v)
		}
	}
}

// TestPrimaryThatCopiesProposals gives clients a front to node 0, which puts each proposal into
// a request under the node's own key, and passes on only that.
func TestPrimaryThatCopiesProposals(t *testing.T) {
	c, behind := testcluster.Create(t, testcluster.Genesis(4)), testport.Address(t)
	for id := range 4 {
		c.Start(id, node.Options{Addresses: map[int]string{0: behind}})
	}
	cfg, errConfig := c.Genesis.Config()
	signer, inbox := auth.NewSigner(c.Key("node-0")), transport.NewInbox(0)
	identity, err := transport.NewIdentity(c.Key("node-0"))
	if err = cmp.Or(errConfig, err); err != nil {
		t.Fatal(err)
	}
	front, err := transport.Serve(transport.ServerOptions{Listen: c.Genesis.Nodes[0].Address, Identity: identity, Inbox: inbox, Allow: func(transport.Key) bool { return true }})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = front.Close() }()
	back := transport.Dial(transport.DialOptions{Address: behind, Want: identity.Key(), Identity: identity, Inbox: transport.NewInbox(0)})
	defer back.Close()
	dir, done := filepath.Join(t.TempDir(), "billing"), make(chan struct{})
	go func() {
		defer close(done)
		for _, line := range []string{"put a 1", "client add --out " + dir, "get a --dir " + dir} {
			words := slices.Insert(strings.Fields(line), 2, "--timeout", "1m", "--dir", c.Dir)
			if code, _, stderr := tagma(t, "", words...); code != exitDone {
				t.Errorf("%s: exit code %d: %s", line, code, stderr)
			}
		}
	}()
	for {
		select {
		case <-done:
			return
		case <-inbox.Ready():
		}
		for _, r := range inbox.Drain(nil, 1000) {
			if copied := copyProposal(cfg, signer, r.Frame); copied != nil {
				back.Send(control.Packet{Body: &control.Relay{Request: copied}}.Frame(cfg.Cluster).Raw())
			}
		}
	}
}

// copyProposal returns a request of the signer with the proposal in a frame, or nil if it has none.
func copyProposal(cfg *message.Config, signer auth.Signer, frame []byte) []byte {
	f, err := wire.Decode(frame)
	if err != nil || message.Kind(f.Kind) != message.KindRequest {
		return nil
	}
	m, err := message.Decode(cfg, f)
	if err != nil {
		return nil
	}
	q, _ := m.Request()
	if _, tag := control.PeekRequest(q); !bytes.Equal(q.Keyspace, pbft.ClusterKeyspace) || tag != new(control.Submit).Tag() {
		return nil
	}
	var ops [][]byte
	q.Each(func(op []byte) { ops = append(ops, op) })
	return message.NewRequest(cfg, signer, message.Request{Keyspace: q.Keyspace, Session: q.Session, Number: 1}, ops).Frame().Raw()
}
