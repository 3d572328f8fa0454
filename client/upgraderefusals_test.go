package client

import (
	"context"
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// upgradeScript is a group whose members would upgrade to the newest version, unless a test edits it.
type upgradeScript struct {
	*scriptedGroup
	statuses [4]protocol.Status
	refusals [4]string // of the order
	result   []byte    // of the Enable
	shrinks  bool      // the group loses a member when it sees the order
	orders   [4]int    // by seat: how often it was asked for its consent
	enabled  [4]bool   // by seat
}

// upgrade runs ControlPlane.Enable. In place of a timeout, the context ends once the client repeats itself.
func (s *upgradeScript) upgrade() error {
	ctx, cancel := context.WithCancel(s.t.Context())
	defer cancel()
	s.query = func(seat int, op []byte) []byte {
		status := s.statuses[seat]
		if string(op) != protocol.Query {
			s.consent(seat, &status)
			if s.orders[seat]++; s.orders[seat] > 5 && status.Refusal != "" {
				cancel()
			}
		}
		return status.Encode()
	}
	s.order = func(seat int, _ []byte) (message.ReplyStatus, []byte) {
		s.enabled[seat] = true
		return message.Done, s.result
	}
	return s.connect(clientKey, string(pbft.ClusterKeyspace)).ControlPlane().Enable(ctx, newestUpgrade())
}

// newestUpgrade returns a proposal for a scripted group, which checks no signature.
func newestUpgrade() *directory.Proposal {
	return &directory.Proposal{Command: &directory.Upgrade{Upgrade: protocol.Upgrade{Version: protocol.Newest}}}
}

func (s *upgradeScript) consent(seat int, status *protocol.Status) {
	if s.shrinks && s.epoch.Config.Epoch == 0 {
		s.shrink()
	}
	u := protocol.Upgrade{Version: protocol.Newest}
	if status.Refusal = s.refusals[seat]; status.Refusal == "" {
		status.Consent = epochMembers(s.epoch.Config).Consent(u, auth.NewSigner(testKey(seat)))
	}
}

func newUpgradeScript(t *testing.T) *upgradeScript {
	s := &upgradeScript{scriptedGroup: newScriptedGroup(t), result: codec.Encode(&control.Result{})}
	for seat := range s.statuses {
		s.statuses[seat] = protocol.Status{Active: protocol.Newest - 1, Fingerprints: make([]wire.Digest, protocol.Newest)}
	}
	return s
}

// reached reports how far an upgrade has come. A member that is asked for its consent shuts older builds out.
func (s *upgradeScript) reached() string {
	s.turn.Lock()
	defer s.turn.Unlock()
	switch {
	case s.enabled != [4]bool{}:
		return "enable"
	case s.orders != [4]int{}:
		return "consent"
	}
	return "status"
}

func TestUpgradeStopsAtTheFirstObstacle(t *testing.T) {
	refused := func(text string) []byte { return codec.Encode(&control.Result{Refusal: text}) }
	for name, x := range map[string]struct {
		edit          func(*upgradeScript)
		want, reached string
	}{
		"none":           {func(*upgradeScript) {}, "", "enable"},
		"an older build": {func(s *upgradeScript) { s.statuses[2].Fingerprints = s.statuses[2].Fingerprints[1:] }, "node 2 supports only", "status"},
		"other results":  {func(s *upgradeScript) { s.statuses[3].Fingerprints[protocol.Newest-1][0]++ }, "node 3 computes different state roots", "status"},
		"one refusal":    {func(s *upgradeScript) { s.refusals[1] = "read-only disk" }, "node 1 did not consent", "consent"},
		"all refuse":     {func(s *upgradeScript) { s.refusals = [4]string{"expired", "expired", "expired", "expired"} }, "expired", "consent"},
		"a resize":       {func(s *upgradeScript) { s.shrinks = true }, "members changed", "consent"},
		"a later epoch":  {func(s *upgradeScript) { s.result = refused(wire.ErrMalformed.Error()) }, "members changed", "enable"},
		"no result":      {func(s *upgradeScript) { s.result = []byte{0xff} }, "members changed", "enable"},
		"a late refusal": {func(s *upgradeScript) { s.result = refused("is changing a member") }, "is changing a member", "enable"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newUpgradeScript(t)
			x.edit(s)
			err := s.upgrade()
			if expectError(t, "Upgrade", err, x.want); s.reached() != x.reached || Unknown(err) {
				t.Errorf("it has come to %q, want %q; the outcome is unknown: %t", s.reached(), x.reached, Unknown(err))
			}
		})
	}
}

func TestSignedUpgradeIsNotShownToAGroupWithAnOlderBuild(t *testing.T) {
	g := newScriptedGroup(t)
	g.query = func(seat int, op []byte) []byte {
		if string(op) != protocol.Query {
			t.Errorf("member %d is asked for its consent", seat)
		}
		return protocol.Status{Active: protocol.V2, Fingerprints: make([]wire.Digest, protocol.Newest-seat/3)}.Encode()
	}
	expectError(t, "Enable", ControlPlane{g.connect(clientKey, string(pbft.ClusterKeyspace))}.Enable(t.Context(), newestUpgrade()), "node 3 supports only")
}

func TestUpgradeNeedsAKnownVersion(t *testing.T) {
	newer := map[int]MemberVersion{0: {Supported: protocol.Newest + 1, Fingerprints: make([]wire.Digest, protocol.Newest+1)}}
	for version, want := range map[int]string{protocol.Oldest: "cannot enable", protocol.Newest: "", protocol.Newest + 1: "cannot enable"} {
		_, err := ControlPlane{}.CheckUpgrade(newer, version)
		expectError(t, fmt.Sprint("version ", version), err, want)
	}
}
