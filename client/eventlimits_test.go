package client_test

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/lab/bulletin"
	"github.com/tagma-db/tagma/internal/test/bubble"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node"
)

// extremeBulletin has a version of its own until its log begins, as a machine has that has just become a
// Publisher. An operation of machine.MaxTopicBytes bytes is a topic, which gets the largest event.
type extremeBulletin struct{ bulletin.Machine }

func (m extremeBulletin) Version(rows machine.Rows) uint64 { return max(m.Machine.Version(rows), 5) }

func (m extremeBulletin) Read(rows machine.Rows, call machine.Call) ([]byte, uint64, bool) {
	result, _, ok := m.Machine.Read(rows, call)
	return result, m.Version(rows), ok && len(call.Op) != machine.MaxTopicBytes
}

func (m extremeBulletin) Execute(rows machine.Rows, call machine.Call) []byte {
	if call.Floor = 5; len(call.Op) != machine.MaxTopicBytes {
		return m.Machine.Execute(rows, call)
	}
	_, err := bulletin.Log.Append(rows, call, string(call.Op), make([]byte, machine.MaxEventBytes))
	return fmt.Append(nil, err)
}

func TestEventsAtTheirLimits(t *testing.T) {
	testenv.Slow(t)
	bubble.Run(t, func(t *testing.T, network *bubble.Network) {
		g := &bulletinGroup{T: t}
		var hosts []*bubble.Host
		g.cluster, hosts = bubble.Create(t, network, testcluster.Genesis(4))
		for id, host := range hosts {
			network.Impair(host, nil, bubble.Path{Delay: time.Duration(1+id) * time.Millisecond})
			g.cluster.Start(id, node.Options{Machine: extremeBulletin{}})
		}
		writer := testcluster.Connect(t, g.cluster.Options)
		for _, step := range []struct {
			name string
			test func()
		}{
			{"ahead", g.aVersionAheadOfTheLogCausesNoReads}, {"large", g.theLargestEventsAndQueriesPass},
			{"busy", g.steadyWritesDoNotStarveAVersionedRead},
		} {
			t.Log(step.name)
			g.writer = writer.Keyspace(step.name)
			step.test()
		}
	})
}

func (g *bulletinGroup) relayed(keyspace string) *client.Client {
	return g.connect(keyspace, func(o *client.Options) { o.Coordinators = []int{1} })
}

func (g *bulletinGroup) aVersionAheadOfTheLogCausesNoReads() {
	c := g.relayed("ahead")
	q := g.follow(c, client.EventOptions{Topics: []string{"a"}, From: 1, Progress: true})
	defer q.stop()
	<-time.After(time.Second)
	if agreed, ordered := c.Reads(); agreed+ordered > 15 { // one for each attempt to subscribe
		g.Errorf("the follower of an idle keyspace has read %d times", agreed+ordered)
	}
	if len(q.events) > 0 {
		g.Errorf("the follower of an empty log has reported %+v", <-q.events)
	}
	g.post("a", 1)
	e := <-q.events
	if e.Topic == "" && e.Position == 5 { // a read up to the old version has run just after the write
		e = <-q.events
	}
	if e.Topic != "a" || e.Position != 6 || bulletin.Number(e.Value) != 1 || string(e.Value[8:]) != "true" || e.Time == 0 {
		g.Errorf("got %+v, want the first event at position 6", e)
	}
}

func (g *bulletinGroup) theLargestEventsAndQueriesPass() {
	o := client.EventOptions{From: 1}
	for i := range 128 {
		o.Topics = append(o.Topics, string(bytes.Repeat([]byte{byte(128 + i)}, machine.MaxTopicBytes)))
	}
	post := func(topics []string) {
		for _, topic := range topics {
			if _, err := g.writer.Do(g.Context(), []byte(topic)); err != nil {
				g.Fatal(err)
			}
		}
	}
	expect := func(q *eventQueue, topics []string) {
		for _, topic := range topics {
			if e := <-q.events; e.Topic != topic || len(e.Value) != machine.MaxEventBytes {
				g.Fatalf("got %d bytes in topic %q", len(e.Value), e.Topic)
			}
		}
	}
	post(o.Topics[:3])
	direct := g.connect("large", nil)
	polled := g.follow(g.relayed("large"), o)
	defer polled.stop()
	expect(polled, o.Topics[:3])
	o.From = 0
	pushed := g.follow(direct, o)
	defer pushed.stop()
	g.awaitPush(direct)
	post(o.Topics[127:])
	if expect(pushed, o.Topics[127:]); direct.WatchStats().Fallbacks != 0 {
		g.Errorf("got %+v", direct.WatchStats())
	}
}

// With one node down, a read needs equal answers from all the others.
func (g *bulletinGroup) steadyWritesDoNotStarveAVersionedRead() {
	g.cluster.Stop(2)
	ctx, stop := context.WithCancel(g.Context())
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stop()
	for range 4 {
		writers.Go(func() {
			for ctx.Err() == nil {
				g.post("a", 1)
			}
		})
	}
	c := g.connect("busy", nil)
	for range 5 {
		began := time.Now()
		_, _, err := c.ReadVersioned(ctx, bulletin.Op{Verb: bulletin.Count, Topic: "other"}.Encode())
		if took := time.Since(began); err != nil || took > time.Second {
			g.Errorf("a versioned read has taken %v: %v", took, err)
		}
	}
}
