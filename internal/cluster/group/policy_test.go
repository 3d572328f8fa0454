package group

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

func TestOnlyAPolicyThatAsksForItIsReported(t *testing.T) {
	for name, x := range map[string]struct {
		version  int
		confirm  uint64
		reported bool
	}{
		"protocol 2":               {protocol.V2, 0, true},
		"quiet":                    {protocol.V3, 0, false},
		"confirmed before":         {protocol.V3, 1, false},
		"skipping one that asks":   {protocol.V3, 2, true},
		"asking for confirmations": {protocol.V3, 3, true},
	} {
		h := foundedAt(t, 1, x.version)
		p, before := *h.Policy, h.Status.Number
		p.Number, p.Confirm = 3, x.confirm
		h.agree(control.NewStatement(control.TopicPolicy, 0, 3, codec.Encode(&p)))
		h.expect(Load(h.e, h.genesis).Status == h.Status && h.Status.Policy == 3 && (h.Status.Number > before) == x.reported, "%s: status %+v", name, h.Status)
		r := h.submit(clientID, &control.GetPolicy{})
		h.expect((r.Version == 3) == (x.version == protocol.V3), "%s: GetPolicy gives %+v", name, r)
	}
}

func TestAPolicyChangeAppliesOnlyToItsBase(t *testing.T) {
	h := founded(t, 1)
	first, second, third := *h.Policy, *h.Policy, *h.Policy
	second.Number, second.Clients, third.Number = 2, nil, 3
	change := func(from, to *directory.Policy) {
		h.agree(control.NewStatement(control.TopicPolicyChange, 0, to.Number, codec.Encode(from.ChangeTo(to))))
	}
	change(&first, &second)
	change(&first, &third)
	h.expect(h.Policy.Number == 2 && len(h.Policy.Clients) == 0, "I13: a change of another policy took effect: %+v", h.Policy)
	change(&second, &third)
	h.expect(h.Policy.Number == 3 && len(h.Policy.Clients) == 2, "the policy is %+v", h.Policy)
}

func TestAQuietPolicyDoesNotStrandAToolThatReadsRows(t *testing.T) {
	h := founded(t, 0)
	for i, x := range []struct {
		pause                    int64
		quiet, forged, confirmed bool
	}{{0, true, false, false}, {0, false, true, false}, {0, true, false, false}, {0, false, false, true},
		{legacyWaitMillis - 1, true, false, true}, {1, true, false, false}} {
		h.wait(x.pause)
		op := h.proposal(&directory.PutClient{Client: directory.Client{Key: testKeys[clientID]}})
		if op.Quiet, op.Previous = x.quiet, h.dir().Head().LastCommand; !x.forged {
			op.Sign(directorytest.Signer(operatorID))
		}
		r := h.submit(operatorID, op)
		h.expect((r.Refusal != "") == x.forged && (h.Policy.Confirm == h.Policy.Number) == x.confirmed, "command %d: %+v; policy %+v", i, r, h.Policy)
	}
}
