package group

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

func (h *harness) listEvents(by int) (page directory.EventPage, answered bool) {
	raw := h.ListEvents(h.e, testKeys[by], control.EncodeOp(h.Group, &control.ListEvents{EventQuery: directory.EventQuery{Limit: 10}}))
	return page, codec.Decode(raw, &page) == nil
}

func TestWhoReadsTheHistory(t *testing.T) {
	h := founded(t, 0)
	p := directory.Proposal{Cluster: h.cluster, Expires: 1 << 60, Command: &directory.PutClient{Client: directory.Client{Key: testKeys[clientID], Keyspaces: []string{"own"}}}}
	p.Sign(directorytest.Signer(operatorID))
	h.submit(operatorID, &control.Submit{Proposal: p})
	for by, want := range map[int]int{operatorID: 2, backupID: 2, 0: 2, clientID: 0} {
		page, _ := h.listEvents(by)
		h.expect(len(page.Events) == want && page.Denied == (want == 0), "key %d reads %+v", by, page)
	}
	for _, other := range []*harness{founded(t, 1), foundedAt(t, 0, protocol.V2)} {
		_, answered := other.listEvents(operatorID)
		h.expect(!answered, "group %d answers under protocol %d", other.Group, other.e.Protocol)
	}
}

func TestHistoryOutlivesARestore(t *testing.T) {
	h := founded(t, 0)
	h.genesis.Groups[0].Base.Seq, h.genesis.Signers = 7, testKeys[operatorID:operatorID+1]
	h = h.reborn(otherCluster)
	h.runSlot(func() {})
	page, _ := h.listEvents(operatorID)
	h.expect(len(page.Events) == 2 && page.Events[0].Kind == directory.EventRecovery && page.Events[0].Signed == 1 && page.Events[1].ID == 1, "%+v", page)
}
