package group

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

func TestFactNeedsEqualStatementsOfMembers(t *testing.T) {
	for name, x := range map[string]struct {
		second func(*harness, control.Statement) // after the statement of node 4
		want   uint64
	}{
		"another member":            {func(h *harness, st control.Statement) { h.say(st, 5) }, 5},
		"the same member":           {func(h *harness, st control.Statement) { h.say(st, 4, 4) }, 1},
		"clients and operators":     {func(h *harness, st control.Statement) { h.say(st, clientID, backupID, operatorID) }, 1},
		"members of another group":  {func(h *harness, st control.Statement) { h.say(st, 0, 1) }, 1},
		"the learner":               {func(h *harness, st control.Statement) { h.orderStep(false); h.say(st, spareID) }, 1},
		"a member in a later epoch": {func(h *harness, st control.Statement) { h.e.Epoch.Config.Epoch++; h.say(st, 5) }, 1},
		"another number":            {func(h *harness, st control.Statement) { st.Number++; h.say(st, 5) }, 1},
		"another value": {func(h *harness, st control.Statement) {
			h.say(control.NewStatement(st.Topic, 0, st.Number, h.policyFact(6).Value), 5)
		}, 1},
		"another value under the digest": {func(h *harness, st control.Statement) { st.Value = h.policyFact(6).Value; h.say(st, 5) }, 1},
		"a statement for another epoch": {func(h *harness, st control.Statement) {
			h.submit(5, &control.Witness{Epoch: 1, Statements: []control.Statement{st}})
		}, 1},
		"a replay of an older statement": {func(h *harness, st control.Statement) { h.say(h.policyFact(4), 4); h.say(st, 5) }, 5},
		"agreement on an older fact":     {func(h *harness, st control.Statement) { h.say(st, 5); h.say(h.policyFact(4), 6, 7) }, 5},
	} {
		h := founded(t, 1)
		st := h.policyFact(5)
		h.say(st, 4)
		x.second(h, st)
		h.expect(h.Policy.Number == x.want, "I13: %s: policy %d, want %d", name, h.Policy.Number, x.want)
	}
}

func TestStandingIsAgreedAtAWeakQuorum(t *testing.T) {
	h := founded(t, 1)
	st := h.policyFact(2)
	st.Value = nil
	for member, want := range []bool{false, true} {
		h.say(st, 4+member)
		h.expect(h.Standing(h.e, &st).Agreed == want, "%d statements: %+v", member+1, h.Standing(h.e, &st))
	}
}

func TestOnlyOpenSubjectsTakeStatements(t *testing.T) {
	keeper, plain, stepping := founded(t, 0), founded(t, 1), founded(t, 1)
	stepping.orderStep(false)
	restored := founded(t, 0).reborn(otherCluster)
	source, _ := inPhase(t, directory.Sending)
	target, _ := inPhase(t, directory.Receiving)
	aborted, _ := inPhase(t, directory.Sending)
	aborted.order(func(o *directory.Orders) { o.Move.Stage = directory.Cancelling })
	page := func(n uint64) uint64 { return control.PageNumber(1, n) }
	down := []byte{byte(directory.Down)}
	for name, x := range map[string]struct {
		at         *harness
		topic      control.Topic
		id, number uint64
		value      []byte
		open       bool
	}{
		"policy":                       {plain, control.TopicPolicy, 0, 2, nil, true},
		"policy with an ID":            {plain, control.TopicPolicy, 1, 2, nil, false},
		"policy in force":              {plain, control.TopicPolicy, 0, 1, nil, false},
		"policy in group 0":            {keeper, control.TopicPolicy, 0, 2, nil, false},
		"orders":                       {stepping, control.TopicOrders, 0, 2, nil, true},
		"orders with an ID":            {stepping, control.TopicOrders, 1, 2, nil, false},
		"orders in force":              {stepping, control.TopicOrders, 0, 1, nil, false},
		"orders in group 0":            {keeper, control.TopicOrders, 0, 2, nil, false},
		"ready":                        {stepping, control.TopicReady, 0, 1, nil, true},
		"ready with an ID":             {stepping, control.TopicReady, 1, 1, nil, false},
		"ready for another step":       {stepping, control.TopicReady, 0, 2, nil, false},
		"ready without a step":         {plain, control.TopicReady, 0, 0, nil, false},
		"page":                         {target, control.TopicPage, 1, page(9), nil, true},
		"page in another place":        {target, control.TopicPage, 2, page(9), nil, false},
		"page that is applied":         {target, control.TopicPage, 1, page(1), nil, false},
		"page beyond the window":       {target, control.TopicPage, 2, page(10), nil, false},
		"page at the source":           {source, control.TopicPage, 1, page(1), nil, false},
		"ack":                          {source, control.TopicAck, 0, page(1), nil, true},
		"ack with an ID":               {source, control.TopicAck, 1, page(1), nil, false},
		"ack of nothing":               {source, control.TopicAck, 0, page(0), nil, false},
		"ack of an uncut page":         {source, control.TopicAck, 0, page(2), nil, false},
		"ack after an abort":           {aborted, control.TopicAck, 0, page(1), nil, false},
		"status":                       {keeper, control.TopicStatus, 1, 2, nil, true},
		"status on record":             {keeper, control.TopicStatus, 1, 1, nil, false},
		"status of group 0":            {keeper, control.TopicStatus, 0, 9, nil, false},
		"status of no group":           {keeper, control.TopicStatus, 2, 9, nil, false},
		"status from restored rows":    {restored, control.TopicStatus, 1, 2, nil, false},
		"health":                       {keeper, control.TopicHealth, 5, 1, down, true},
		"health of no node":            {keeper, control.TopicHealth, 99, 1, down, false},
		"health with a later number":   {keeper, control.TopicHealth, 5, 2, down, false},
		"health with a long value":     {keeper, control.TopicHealth, 5, 1, append(down, 0), false},
		"health that changes nothing":  {keeper, control.TopicHealth, 5, 1, []byte{byte(directory.Up)}, false},
		"health outside group 0":       {plain, control.TopicHealth, 5, 1, down, false},
		"plan":                         {keeper, control.TopicPlan, 0, 1, nil, true},
		"plan with an ID":              {keeper, control.TopicPlan, 1, 1, nil, false},
		"plan with another number":     {keeper, control.TopicPlan, 0, 2, nil, false},
		"plan on top of restored rows": {restored, control.TopicPlan, 0, 1, nil, false},
		"plan outside group 0":         {plain, control.TopicPlan, 0, 1, nil, false},
	} {
		st := control.NewStatement(x.topic, x.id, x.number, x.value)
		x.at.expect(x.at.Standing(x.at.e, &st).Open == x.open, "%s: want open %t", name, x.open)
	}
}

func TestUpgradeTakesOnlyFittingStatements(t *testing.T) {
	h := foundedAt(t, 0, protocol.V2)
	support := func(node, version uint64, key int) control.Statement {
		return control.NewStatement(control.TopicSupport, node, version, testKeys[key][:])
	}
	activate := func(id uint64) control.Statement {
		return control.NewStatement(control.TopicActivate, id, protocol.V3, nil)
	}
	expect := func(at *harness, what string, st control.Statement, open bool) {
		t.Helper()
		h.expect(at.Standing(at.e, &st).Open == open, "%s: want open %t", what, open)
	}
	expect(h, "no upgrade", activate(0), false)
	h.submit(clientID, h.enabling(operatorID))
	expect(h, "another version", support(5, protocol.V3+1, 5), false)
	expect(h, "another key", support(5, protocol.V3, 6), false)
	expect(h, "no node", support(99, protocol.V3, 5), false)
	expect(h, "an ID", activate(1), false)
	expect(h.reborn(otherCluster), "restored rows", activate(0), false)
	for _, st := range []control.Statement{support(5, protocol.V3, 5), activate(0)} {
		expect(h, "news", st, true)
		h.agree(st)
		expect(h, "a fact on record", st, false)
	}
}

func TestClockIsCorrectedByAFreshQuorum(t *testing.T) {
	open := func(h *harness, id, number uint64) bool {
		st := control.NewStatement(control.TopicClock, id, number, nil)
		return h.Standing(h.e, &st).Open
	}
	old, h := foundedAt(t, 1, protocol.V2), founded(t, 1)
	h.expect(!open(h, 0, 1), "clocks that agree with the group can be called set back")
	old.e.Time, h.e.Time = old.e.Time+1e6, h.e.Time+1e6
	h.expect(open(h, 0, 1) && !open(h, 1, 1) && !open(h, 0, 2) && !open(old, 0, 1), "the wrong statements are open")
	h.say(h.ClockStatement(), 4, 5)
	h.wait(opinionFor + 1)
	h.say(h.ClockStatement(), 6, 7)
	h.expect(h.timeline.corrections == 0, "f+1 statements, or expired ones, have corrected the clock")
	h.say(h.ClockStatement(), 4)
	h.expect(h.timeline.corrections == 1, "a quorum has not corrected the clock")
}

func TestStepNeedsAFreshQuorumWithTheLearner(t *testing.T) {
	for name, x := range map[string]struct {
		early []int
		pause int64
		late  []int
		ends  bool
	}{
		"two members and the learner": {[]int{4, 5}, ReadyFor, []int{spareID}, true},
		"expired statements":          {[]int{4, 5}, ReadyFor + 1, []int{spareID}, false},
		"one member and the learner":  {nil, 0, []int{4, spareID}, false},
		"no learner":                  {nil, 0, []int{4, 5, 6}, false},
		"the leaver":                  {nil, 0, []int{4, spareID, 7}, false},
		"a client":                    {nil, 0, []int{4, spareID, clientID}, false},
	} {
		h, ready := founded(t, 1), control.NewStatement(control.TopicReady, 0, 1, nil)
		h.orderStep(false)
		h.say(ready, x.early...)
		h.wait(x.pause)
		h.say(ready, x.late...)
		h.expect((h.outcome.Next != nil) == x.ends, "%s: want the epoch to end: %t", name, x.ends)
	}
}

func TestOpinionNeedsAFreshQuorum(t *testing.T) {
	for pause, want := range map[int64]bool{opinionFor: true, opinionFor + 1: false} {
		h, down := founded(t, 0), control.NewStatement(control.TopicHealth, 5, 1, []byte{byte(directory.Down)})
		h.say(down, 0, 1)
		h.expect(h.dir().Node(5).DownSince == 0, "f+1 opinions took effect")
		h.wait(pause)
		h.say(down, 2)
		h.expect((h.dir().Node(5).DownSince != 0) == want, "after %d ms: want the node down: %t", pause, want)
	}
}

func TestGroupDecidesOnAStepOnce(t *testing.T) {
	h := founded(t, 1)
	ends := func(mayEnd bool) bool { return h.End(h.e, mayEnd).Next != nil }
	h.orderStep(false)
	h.expect(!ends(true), "a planned step did not wait for its learner")
	h.order(func(o *directory.Orders) { o.Step.Drop, o.Step.Urgent = true, true })
	h.expect(!ends(true), "a dropped step was taken")
	h.orderStep(true)
	h.expect(!ends(false), "a slot without a cluster request ended the epoch")
	h.expect(ends(true), "an urgent step was not taken")
	h.expect(h.Step() == nil && h.Status.Epoch == 0, "step %+v and status %+v before the next epoch has ordered a slot", h.Step(), h.Status)
}

func TestTaskRunsOnce(t *testing.T) {
	h := founded(t, 1)
	h.order(func(o *directory.Orders) {
		o.Task = directory.Task{Number: 1, Kind: directory.DeleteKeyspace, Keyspace: nameIn(staying)}
	})
	for _, done := range []bool{false, true} {
		h.runSlot(func() { h.Worked(done) })
		_, pending := h.Task()
		h.expect(pending != done, "done %t, pending %t", done, pending)
	}
}

func TestGroupZeroAppliesAgreedFacts(t *testing.T) {
	h, status := founded(t, 0), directory.Status{Number: 7, Policy: 1}
	h.agree(control.NewStatement(control.TopicStatus, 1, status.Number, codec.Encode(&status)))
	h.agree(control.NewStatement(control.TopicPlan, 0, 1, codec.Encode(&directory.Plan{&directory.StartMove{Target: 1, Ranges: incoming}})))
	h.expect(h.dir().Group(1).Status == status && h.Status.Phase == directory.Sending, "group 1 has status %+v, and group 0 %+v", h.dir().Group(1).Status, h.Status)
}
