package group

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

func (h *harness) propose(c directory.Command) (accepted bool) {
	p := directory.NewProposal(h.cluster, h.dir().Head().LastCommand, c, h.e.Present)
	p.Sign(directorytest.Signer(operatorID))
	return h.submit(operatorID, &control.Submit{Proposal: *p}).Refusal == ""
}

// planFact returns the next plan, which gives the seat of node 7 to the spare node.
func (h *harness) planFact() control.Statement {
	plan := directory.Plan{&directory.SetMembers{Group: 1, Nodes: []int{4, 5, 6, spareID}}}
	return control.NewStatement(control.TopicPlan, 0, h.dir().Head().Plans+1, codec.Encode(&plan))
}

func TestVoteForAPlanEndsWithItsCause(t *testing.T) {
	command := func(c directory.Command, accepted bool) func(*harness) {
		return func(h *harness) { h.expect(h.propose(c) == accepted, "%s: want accepted %t", c, accepted) }
	}
	judge := func(opinions ...directory.Health) func(*harness) {
		return func(h *harness) {
			for _, x := range opinions {
				if x == directory.Evict {
					h.wait(h.Policy.Settings.EvictAfter)
				}
				h.say(control.NewStatement(control.TopicHealth, 7, h.dir().Node(7).Verdicts+1, []byte{byte(x)}), 0, 1, 2)
			}
		}
	}
	drain := command(&directory.SetNodeState{Nodes: []int{7}, State: directory.Draining}, true)
	for name, x := range map[string]struct {
		cause, then func(*harness)
		voids       bool
	}{
		"a cancelled drain":     {drain, command(&directory.SetNodeState{Nodes: []int{7}, State: directory.Active}, true), true},
		"a planner's setting":   {drain, command(&directory.Configure{Name: "rebalance", Value: "off"}, true), true},
		"an eviction that ends": {judge(directory.Down, directory.Evict), judge(directory.Up), true},
		"a short outage":        {drain, judge(directory.Down, directory.Up), false},
		"a revoked client":      {drain, command(&directory.RevokeClient{Key: testKeys[clientID]}, true), false},
		"a refused command":     {drain, command(&directory.Resize{Size: 20}, false), false},
	} {
		for _, version := range []int{protocol.V3, protocol.Newest} {
			for early := range 2 { // with 0, the correct member lags, or its vote is ordered late
				h, voters := foundedAt(t, 0, version), []int{1, 0}
				x.cause(h)
				st := h.planFact()
				h.say(st, voters[:early]...)
				x.then(h)
				h.say(st, voters[early:]...)
				void := x.voids && version > protocol.V3
				h.expect(h.dir().Group(1).Resizing() != void, "I13: %s in version %d, after %d votes: want the plan void: %t", name, version, early, void)
				h.agree(h.planFact())
				h.expect(h.dir().Group(1).Resizing(), "%s in version %d: the next plan has no effect", name, version)
			}
		}
	}
}

func TestVotesThatCanBecomeUntrueExpire(t *testing.T) {
	for name, prepare := range map[string]func(version int) (*harness, control.Statement){
		"plan": func(version int) (*harness, control.Statement) {
			h := foundedAt(t, 0, version)
			return h, h.planFact()
		},
		"disk": func(version int) (*harness, control.Statement) {
			return foundedAt(t, 0, version), control.NewStatement(control.TopicDisk, 5, 1, codec.Encode(&directory.Disk{Level: directory.Full}))
		},
		"activation": func(version int) (*harness, control.Statement) {
			h := foundedAt(t, 0, version-1)
			d := h.dir()
			h.expect(d.Run(&directory.Upgrade{Upgrade: protocol.Upgrade{Version: version}}) == nil, "the upgrade was refused")
			d.Commit()
			return h, control.NewStatement(control.TopicActivate, 0, protocol.Upgrade{Version: version}.Number(), nil)
		},
	} {
		for _, x := range []struct {
			version int
			pause   int64
			expired bool
		}{{protocol.Newest, opinionFor, false}, {protocol.Newest, opinionFor + 1, true}, {protocol.V3, opinionFor + 1, false}} {
			h, st := prepare(x.version)
			h.say(st, 1)
			h.wait(x.pause)
			h.say(st, 0)
			h.expect(h.Standing(h.e, &st).Open == x.expired, "I13: %s: want %+v", name, x)
			h.say(st, 1)
			h.expect(!h.Standing(h.e, &st).Open, "%s: a renewed vote has no effect", name)
		}
	}
}
