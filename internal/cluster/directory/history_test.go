package directory_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/machine"
)

// chronicle is a fixture that keeps a history.
type chronicle struct {
	*fixture
	rows machine.Rows
	seen uint64 // the last ID that shows has checked
}

func newChronicle(t *testing.T, version int) *chronicle {
	c := &chronicle{fixture: newFixture(t), rows: struct{ machine.Rows }{storage.NewMemRows()}} // without Peek
	c.founding.Policy, c.founding.Operators[0].Name = directory.FirstPolicy(version), "ash"
	c.Directory = directory.Edit(c.rows, now).WithHistory()
	c.Found(c.founding, c.founding.FirstEpoch(), nil)
	c.Commit()
	return c
}

// events returns the whole history of some kinds, oldest first.
func (c *chronicle) events(kinds directory.EventKinds) (all []directory.Event, expired uint64) {
	c.Commit()
	for q := (directory.EventQuery{Kinds: kinds, Limit: directory.MaxEventsListed}); ; q.Before = all[len(all)-1].ID {
		page := directory.ReadEvents(c.rows, q)
		if all = append(all, page.Events...); !page.More {
			slices.Reverse(all)
			return all, page.Expired
		}
	}
}

// shows checks the events since its last call. Their wording is replicated state.
func (c *chronicle) shows(want ...string) {
	c.t.Helper()
	var got []string
	all, _ := c.events(0)
	for _, e := range all[c.seen:] {
		if c.seen++; e.ID != c.seen {
			c.t.Errorf("event %d has the ID %d", c.seen, e.ID)
		}
		got = append(got, fmt.Sprint(e.Kind, ": ", e.Describe()))
	}
	if !slices.Equal(got, want) {
		c.t.Errorf("the history has\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func (c *chronicle) sign(x directory.Command) error {
	return c.submit(c.propose(x, operatorA, operatorC))()
}

func TestHistoryFollowsTheDirectory(t *testing.T) {
	c := newChronicle(t, protocol.V3)
	c.shows("node: The cluster was founded on 6 nodes.")
	add := &directory.AddNodes{Nodes: []directory.Identity{identity(6)}}
	c.must(c.sign(add))
	c.shows("command: "+add.String(), `node: Node 6 was added at "node-6:7400".`)
	c.must(c.Run(&directory.ReplaceNode{ID: 6, With: identity(7)}))
	c.shows(fmt.Sprintf("node: Node 6 got the new key %.16s.", key(7)), `node: Node 6 changed its address from "node-6:7400" to "node-7:7400".`)
	c.must(c.Run(&directory.SetNodeState{Nodes: []int{6}, State: directory.Leaving}))
	c.shows("node: Node 6 was removed.")

	c.SetHealth(5, directory.Down)
	c.shows("health: Node 5 stopped answering.")
	c.Directory = directory.Edit(c.rows, now+c.Policy().Settings.EvictAfter).WithHistory()
	c.SetHealth(5, directory.Evict)
	c.shows("eviction: Node 5 was evicted, so other nodes take over its replicas.")
	c.SetHealth(5, directory.Up)
	c.shows("health: Node 5 answered again.", "eviction: Node 5 became active again after its eviction.")
	c.SetDisk(5, directory.Disk{Level: directory.Tight})
	c.shows("health: Node 5 reported that its disk is at least 80% full.")

	c.plans(&directory.StartMove{Target: 1, Ranges: directory.Ranges{{Hi: directory.Space / 4}}})
	c.shows("move: Move 1 started: 25.00% of the hash space from group 0 to group 1.")
	c.reaches(0, 1, directory.Sealed)
	c.shows()
	c.reaches(1, 1, directory.Open)
	c.shows("move: Move 1 finished: 25.00% of the hash space from group 0 to group 1.")
	c.reaches(0, 1, directory.Clean)
	c.reaches(1, 1, directory.Clean)
	c.plans(&directory.CreateGroup{Nodes: []int{2, 3, 4, 5}})
	c.shows("group: Group 2 was created on nodes [2 3 4 5].")
	c.plans(&directory.SetMembers{Group: 2, Nodes: []int{0, 3, 4, 5}})
	c.report(2, func(s *directory.Status) { s.Epoch, s.Step = 1, 1 })
	c.shows("group: Group 2 changed from nodes [2 3 4 5] to nodes [0 3 4 5].")
	c.plans(&directory.RetireGroup{Group: 2})
	c.shows("group: Group 2 was retired.")

	refound := c.condemnGroupOne()
	c.shows("recovery: Group 1 was condemned, to be replaced by group 3.")
	refound.Lossy = true
	c.must(c.Run(refound))
	c.shows("recovery: Group 3 replaced the lost group 1, on nodes [0 1 2 3]. Acknowledged writes may be missing.")
}

func TestHistoryHasSplitsAndBackups(t *testing.T) {
	c := newChronicle(t, protocol.V3)
	c.shows("node: The cluster was founded on 6 nodes.")
	split := directory.Split{{Key: 1, Levels: 2, Finding: directory.ShardTooLarge}}
	const started = "split: Group 0 started splitting a shard into 4 (larger than shard-bytes or half the quota)."
	c.plans(&directory.StartSplit{Split: split})
	c.shows(started)
	c.report(0, func(s *directory.Status) { s.Task = 1 })
	c.shows("split: Group 0 finished its split.")
	c.plans(&directory.StartSplit{After: 1, Split: split})
	c.shows(started)
	c.plans(&directory.CancelSplit{Task: 2})
	c.shows("split: Group 0 started cancelling a split.")
	c.report(0, func(s *directory.Status) { s.Task = 3 })
	c.shows()
	c.RecordBackup(directory.BackupRecord{Time: 1, Bytes: 1025, Groups: 2, Incremental: true}, now)
	c.shows("backup: An incremental backup finished, and wrote 2 KiB.")
	c.RecordBackup(directory.BackupRecord{Time: 2, Bytes: 100 << 30, Groups: 2}, now)
	c.shows("backup: A full backup finished, and wrote 100 GiB.")
}

func TestHistoryNamesSignersAndRefusals(t *testing.T) {
	c := newChronicle(t, protocol.V3)
	signers := []directory.Operator{c.founding.Operators[0], c.founding.Operators[2]}
	if c.submit(c.propose(&directory.Resize{Size: 5}, operatorA))() == nil || c.sign(&directory.Resize{Size: 7}) == nil {
		t.Fatal("a bad proposal was accepted")
	}
	long := &directory.AddNodes{}
	for id := range 200 {
		long.Nodes = append(long.Nodes, identity(100+id))
	}
	c.must(c.sign(long))
	c.must(c.sign(&directory.ChangeOperators{Remove: signers[:1], Threshold: 1}))
	all, _ := c.events(1 << directory.EventCommand)
	if len(all) != 3 || !strings.Contains(all[0].Refusal, "too few nodes") || !strings.Contains(all[1].Describe(), "too long to keep") || all[2].Refusal != "" {
		t.Fatalf("%+v", all)
	}
	for _, e := range all {
		if e.Signed != 2 || !slices.Equal(e.Signers, signers) || e.Time != now {
			t.Errorf("%+v", e)
		}
	}
}

func TestARefusedDirectChangeLeavesNoEvent(t *testing.T) {
	c := newChronicle(t, protocol.V3)
	c.must(c.Run(&directory.ChangeOperators{Threshold: 1}))
	c.shows("node: The cluster was founded on 6 nodes.")
	change := func(to int) error {
		next := identity(1).Node
		next.Key = key(to)
		return c.Change(&placement.Change{Next: c.Group(0).Seats.Members.Replace(1, next), By: key(operatorA)})
	}
	if change(5) == nil {
		t.Fatal("a node has got the key of another")
	}
	c.shows()
	c.must(change(7))
	c.shows("command: Change a member of group 0 directly.", fmt.Sprintf("node: Node 1 got the new key %.16s.", key(7)))
}

func TestAFloodExpiresOnlyItsOwnKind(t *testing.T) {
	c, kept := newChronicle(t, protocol.V3), int(directory.EventHealth.Kept())
	c.must(c.sign(&directory.Resize{Size: 5}))
	before, _ := c.Commit()
	for i := range 3*kept + 1 {
		c.Note(directory.EventHealth, "%d %s", i, strings.Repeat("é", i))
	}
	all, expired := c.events(0)
	if after, _ := c.Commit(); after != before {
		t.Error("events have changed the directory")
	}
	if len(all) != 2+kept || all[1].Kind != directory.EventCommand || !strings.HasPrefix(all[2].Text, fmt.Sprint(2*kept+1, " é")) || expired != uint64(2*kept+1) {
		t.Errorf("%d events and %d expired, beginning with %+v", len(all), expired, all[:3])
	}
	if alone, _ := c.events(1 << directory.EventHealth); len(alone) != kept {
		t.Errorf("the pages of one kind have %d events", len(alone))
	}
	short := directory.ReadEvents(c.rows, directory.EventQuery{Kinds: 1 << directory.EventHealth, Limit: 1})
	if len(short.Events) != 1 || !short.More {
		t.Errorf("a page of one event has %d, and more is %t", len(short.Events), short.More)
	}
	rows := 0
	c.rows.Scan(nil, nil, func(key, _ []byte) bool {
		if directory.InHistory(key) {
			rows++
		}
		return true
	})
	if rows != 2*len(all)+1 {
		t.Errorf("%d events take %d rows", len(all), rows)
	}
}

func TestHistoryStartsWithTheUpgrade(t *testing.T) {
	c := newChronicle(t, protocol.V2)
	c.must(c.sign(&directory.Resize{Size: 5}))
	c.shows()
	upgrade := &directory.Upgrade{Upgrade: protocol.Upgrade{Version: protocol.V3}}
	c.must(c.sign(upgrade))
	c.shows("command: " + upgrade.String())
	c.Activate()
	c.shows("upgrade: Protocol version 3 came into force.")
}

func TestHistorySaysWhichReplicasARemovalTakes(t *testing.T) {
	for charge, want := range map[message.Charge]string{
		message.ChargeEquivocation: "conviction: Other nodes started to take over the replicas of convicted node 3.",
		message.ChargeDiverged:     "conviction: Another node started to take over the replica of convicted node 3 in group 1.",
		message.ChargeInvalid:      "conviction: Another node started to take over the replica of convicted node 3 in group 1.",
	} {
		c := newChronicle(t, protocol.V6)
		c.EnableRemovals(true)
		c.must(c.Convict(c.lie(charge, 1, 3)))
		earlier, _ := c.events(0)
		c.seen = uint64(len(earlier))
		c.StartRemoval(1)
		c.shows(want)
	}
}

func TestDroppedWaitingMoveLeavesAnEvent(t *testing.T) {
	c := newChronicle(t, protocol.Newest)
	c.SetDisk(4, directory.Disk{Level: directory.Fair, Bytes: 1 << 30})
	c.must(c.Apply(directory.Plan{&directory.Balance{}}))
	c.must(c.Run(&directory.MoveKeyspace{Keyspace: []byte("large"), Target: 1}))
	c.must(c.Apply(directory.Plan{&directory.SetShortages{}}))
	if all, _ := c.events(1 << directory.EventMove); len(all) > 0 {
		t.Fatalf("a move that can still start has the events %+v", all)
	}
	c.must(c.Apply(directory.Plan{&directory.MergeGroup{Group: 1}, &directory.SetShortages{}, &directory.SetShortages{}}))
	const want = `The waiting move of keyspace "large" to group 1 is dropped, because that group is being merged into others.`
	if all, _ := c.events(1 << directory.EventMove); len(all) != 1 || all[0].Text != want {
		t.Errorf("the events are %+v", all)
	}
}

func TestWaitingMovesAreBounded(t *testing.T) {
	c := newChronicle(t, protocol.Newest)
	c.SetDisk(4, directory.Disk{Level: directory.Fair, Bytes: 1 << 30})
	c.must(c.Apply(directory.Plan{&directory.Balance{}}))
	var waiting []*directory.MoveKeyspace
	for i := range 1000 {
		x := &directory.MoveKeyspace{Keyspace: fmt.Append(nil, "k", i), Target: 1}
		if c.Run(x) == nil { // unless it is already there
			waiting = append(waiting, x)
		}
	}
	if len(waiting) != 256 {
		t.Fatalf("%d moves wait", len(waiting))
	}
	c.must(c.Run(waiting[0])) // it replaces itself
}
