package group

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

func (h *harness) proposal(c directory.Command) *control.Submit {
	p := directory.Proposal{Cluster: h.cluster, Expires: h.e.Present, Command: c}
	p.Sign(directorytest.Signer(operatorID))
	return &control.Submit{Proposal: p}
}

func TestClusterKeyspaceAdmitsOnlyKnownKeys(t *testing.T) {
	revoked, stepping := founded(t, 0), founded(t, 1)
	revoked.submit(operatorID, revoked.proposal(&directory.RevokeClient{Key: testKeys[clientID]}))
	stepping.orderStep(false)
	nodes := []int{0, 1, 2, 3, 4, 5, 6, 7, spareID}
	for name, x := range map[string]struct {
		at   *harness
		want []int
	}{
		"group 0 before its first slot": {unfounded(t, 0, protocol.Newest), slices.Concat(nodes, []int{operatorID, clientID, backupID})},
		"group 0 after a revocation":    {revoked, slices.Concat(nodes, []int{operatorID, backupID})},
		"group 1":                       {founded(t, 1), []int{4, 5, 6, 7, operatorID, clientID, backupID}},
		"group 1 with a learner":        {stepping, []int{4, 5, 6, 7, spareID, operatorID, clientID, backupID}},
	} {
		for id, key := range testKeys {
			x.at.expect(x.at.Admits(x.at.e, key) == slices.Contains(x.want, id), "%s: wrong answer for key %d", name, id)
		}
	}
}

func TestOnlyGroupZeroKeepsTheDirectory(t *testing.T) {
	for id, want := range []string{"", "only group 0"} {
		h := founded(t, uint64(id))
		r := h.submit(clientID, h.proposal(&directory.Configure{Name: "max-txn-ops", Value: "7"}))
		h.expect(strings.HasPrefix(r.Refusal, want) && (h.Policy.Settings.TxnOps == 7) == (id == 0), "group %d: %+v", id, r)
		h.expect((h.Read(control.EncodeOp(0, &control.Version{})) != nil) == (id == 0), "group %d: wrong answer to a read of the version", id)
		h.expect(h.Read(control.EncodeOp(0, &control.Backup{})) == nil, "group %d answered a write without ordering it", id)
	}
}

func TestBackupNeedsItsRight(t *testing.T) {
	for id := range uint64(2) {
		for by, want := range map[int]bool{backupID: true, operatorID: true, clientID: false, 4 * int(id): false} {
			h := founded(t, id)
			r := h.submit(by, &control.Backup{HoldMillis: 1000})
			held := id == 0 && h.dir().Head().HoldUntil != 0
			h.expect((r.Refusal == "") == want && h.outcome.Boundary == want && held == (want && id == 0), "group %d, key %d: %+v, held %t", id, by, r, held)
		}
	}
}

func TestDirectChangeOfMembers(t *testing.T) {
	change := func(h *harness, by int) []byte {
		next := h.e.Epoch.Members.Replace(1, placement.Node{Key: testKeys[strangerID], Address: "new:1"})
		return placement.Sign(h.cluster, next, directorytest.Signer(by), nil)
	}
	for name, x := range map[string]struct {
		group uint64
		run   func(*harness) error
		ends  bool
		ok    bool
	}{
		"by the operator": {0, func(h *harness) error { return h.Change(h.e, change(h, operatorID)) }, true, true},
		"by a client":     {0, func(h *harness) error { return h.Change(h.e, change(h, clientID)) }, false, false},
		"cut short":       {0, func(h *harness) error { return h.Change(h.e, change(h, operatorID)[:99]) }, false, false},
		"in group 1":      {1, func(h *harness) error { return h.Change(h.e, change(h, operatorID)) }, false, false},
		"twice in a slot": {0, func(h *harness) error {
			other := h.e.Epoch.Members.Replace(2, placement.Node{Key: directorytest.Signer(99).Public(), Address: "new:2"})
			h.expect(h.Change(h.e, placement.Sign(h.cluster, other, directorytest.Signer(operatorID), nil)) == nil, "the first change failed")
			return h.Change(h.e, change(h, operatorID))
		}, true, false},
	} {
		h := founded(t, x.group)
		var err error
		if x.group == 0 && !x.ends { // a refused change must not hasten a step that waits for its learner
			h.agree(control.NewStatement(control.TopicPlan, 0, 1, codec.Encode(&directory.Plan{&directory.SetMembers{Nodes: []int{0, 1, 2, spareID}}})))
		}
		h.runSlot(func() { err = x.run(h) })
		h.expect((err == nil) == x.ok && (h.outcome.Next != nil) == x.ends && (h.closing != 0) == x.ends, "%s: %v, next %+v", name, err, h.outcome.Next)
	}
}

// enabling returns an upgrade to protocol 3 that one key has signed, with the consent of all members.
func (h *harness) enabling(by int) *control.Enable {
	u := protocol.Upgrade{Version: protocol.V3}
	x := &control.Enable{Proposal: directory.Proposal{Cluster: h.cluster, Expires: h.e.Present, Command: &directory.Upgrade{Upgrade: u}}}
	x.Proposal.Sign(directorytest.Signer(by))
	for seat := range 4 {
		x.Consents = append(x.Consents, protocol.Group{Cluster: h.cluster, ID: h.Group}.Consent(u, directorytest.Signer(4*int(h.Group)+seat)))
	}
	return x
}

func TestMembersConsentOnlyToTheOperatorsUpgrade(t *testing.T) {
	for name, x := range map[string]struct {
		at *harness
		by int
		ok bool
	}{
		"the operator":                       {foundedAt(t, 0, protocol.V2), operatorID, true},
		"a client":                           {foundedAt(t, 0, protocol.V2), clientID, false},
		"the operator before the first slot": {unfounded(t, 0, protocol.V2), operatorID, true},
		"a client before the first slot":     {unfounded(t, 0, protocol.V2), clientID, false},
		"the operator in group 1":            {unfounded(t, 1, protocol.V2), operatorID, false},
	} {
		h := x.at
		_, err := h.OpenOrder(h.e, control.EncodeOp(h.Group, h.enabling(x.by)), h.e.Present)
		r := h.submit(clientID, h.enabling(x.by))
		h.expect((err == nil) == x.ok && (r.Refusal == "") == x.ok, "%s: %v and %q", name, err, r.Refusal)
		h.expect(h.Group == 0 || r.Refusal == wire.ErrMalformed.Error(), "%s: a build of protocol 2 would not answer %q", name, r.Refusal)
	}
}

func TestRestoredRowsBringNoAuthority(t *testing.T) {
	for name, edit := range map[string]func(*message.Config){"cluster": otherCluster, "group": func(cfg *message.Config) { cfg.Group = 0 }} {
		h := founded(t, 1)
		h.agree(h.policyFact(5))
		h.expect(h.reborn(func(*message.Config) {}).Policy.Number == 5, "a restart lost the policy")
		h.expect(h.reborn(edit).Policy.Number == 1, "the policy of another %s is in force", name)
	}
	h := founded(t, 0)
	h.submit(operatorID, h.proposal(&directory.SetNodeState{Nodes: []int{spareID}, State: directory.Leaving}))
	h.genesis.Nodes = h.genesis.Nodes[:spareID]
	h = h.reborn(otherCluster)
	h.expect(errors.Is(h.CheckOrigin(h.e), directory.ErrUnapproved), "a genesis without the old operators' signatures was accepted")
	h.genesis.Signers = testKeys[operatorID : operatorID+1]
	h.expect(h.CheckOrigin(h.e) == nil, "an approved genesis was refused")
	h.runSlot(func() {})
	h.expect(h.dir().Key(testKeys[spareID]).Retired, "a key that the old cluster retired can be used again")
}
