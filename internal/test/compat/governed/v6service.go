package governed

import (
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/events"
	w "github.com/tagma-db/tagma/internal/test/compat/workload"
	"github.com/tagma-db/tagma/service"
)

// poster is a value of the board, which is a service with each kind of collection.
type poster struct {
	Text   string
	Colour string `since:"2"`
}

var (
	pinPoster    = service.NewMethod[poster, uint64]("pin")
	takePoster   = service.NewMethod[struct{}, uint64]("take") // from machine version 2 on
	countPosters = service.NewQuery[struct{}, int64]("count")

	posters      = service.NewMap[uint64, poster]("posters")
	posterOrder  = service.NewQueue[uint64]("order")
	posterCount  = service.NewCounter("count")
	posterExpiry = service.NewTimer[uint64]("expiry")
	pinnedTopic  = service.NewTopic[poster]("pinned")
	expiredTopic = service.NewTopic[uint64]("expired")
)

func newBoard() *service.Service {
	s := service.New("board")
	pinPoster.Handle(s, func(tx *service.Tx, p poster) (uint64, error) {
		id := tx.NewToken()
		posters.Set(tx, id, p)
		posterOrder.Push(tx, id)
		posterCount.Add(tx, 1)
		posterExpiry.Set(tx, id, time.Second)
		pinnedTopic.Emit(tx, p)
		if p.Text == "" {
			return 0, service.Error("a poster needs a text")
		}
		return id, nil
	})
	takePoster.Handle(s.Since(2), func(tx *service.Tx, _ struct{}) (uint64, error) {
		id, _ := posterOrder.Pop(tx)
		posters.Delete(tx, id)
		posterExpiry.Cancel(tx, id)
		return id, nil
	})
	countPosters.Handle(s, func(v service.View, _ struct{}) (int64, error) { return posterCount.Get(v), nil })
	posterExpiry.Handle(s, func(tx *service.Tx, id uint64) error {
		posters.Delete(tx, id)
		expiredTopic.Emit(tx, id)
		return nil
	})
	pinnedTopic.Allow(s, service.Anyone)
	expiredTopic.Allow(s, service.Anyone)
	s.KeepEvents(time.Minute)
	return s
}

func startBoard(t *w.Transcript, groups int) *cluster {
	return startWith(t, 1, groups, func(o *host.Options) { o.Machine = newBoard() })
}

// call records operations of a custom machine with the start of their results.
func (g *replicas) call(name string, ops ...[]byte) {
	for _, op := range ops {
		g.Post(op)
		p := g.Reply()
		if results, err := message.DecodeResults(p.Result, 1); err != nil {
			g.Note("%s: %v %x", name, p.Status, p.Digest[:8])
		} else if a, ok := events.DecodeAnswer(results[0]); ok {
			g.Note("%s: %v %x status %d, %d events through %d", name, p.Status, p.Digest[:8], a.Status, len(a.Events), a.Through)
		} else {
			g.Note("%s: %v %x %.40q", name, p.Status, p.Digest[:8], results[0])
		}
	}
}

// runTimers advances the wall clock by some time, and stops at each deadline on the way.
func (c *cluster) runTimers(millis int64) {
	for end := c.Wall + millis; c.Wall < end; {
		next := end
		if due := c.Host().Due(); due > c.Wall {
			next = min(end, due)
		}
		c.wait(next - c.Wall)
	}
}

// eventReads orders the reads of an event log, before and after its oldest events are compacted.
func eventReads(t *w.Transcript) {
	c := startBoard(t, 1)
	query := func(from, to uint64, topics ...string) []byte {
		return events.Query{From: from, To: to, Topics: topics}.Encode()
	}
	c.call("pin", pinPoster.Encode(poster{Text: "first"}), pinPoster.Encode(poster{Text: "second"}))
	c.runTimers(2000)
	c.call("the present version", query(0, 0, "pinned"))
	c.call("events", query(1, 99, "pinned"), query(1, 99, "expired", "pinned"), query(3, 5, "expired", "pinned"), query(2, 1, "pinned"))
	c.call("beyond the log", query(99, 99, "pinned"))
	c.call("an unknown topic", query(1, 99, "pinned", "secret"))
	c.call("malformed", query(1, 99), query(1, 99, "pinned", "expired"))
	c.call("with its version", events.VersionedRead(countPosters.Encode(struct{}{})), events.VersionedRead(pinPoster.Encode(poster{Text: "no read"})))
	c.runTimers(180_000)
	c.call("compacted", query(1, 99, "pinned"))
	c.run("delete", &directory.RunTask{Kind: directory.DeleteKeyspace, Keyspace: []byte("default")})
	c.Use(w.Caller, "default")
	c.call("after the deletion", pinPoster.Encode(poster{Text: "third"}), query(7, 99, "pinned"), query(0, 0, "pinned"))
}

// serviceCalls repeats and settles calls that have IDs; see docs/adr/0028-service-formats.md.
func serviceCalls(t *w.Transcript) {
	const once, shrinking, settle = 3, 4, 5
	c := startBoard(t, 1)
	deadline, request := t.Wall+10_000, pinPoster.Encode(poster{Text: "once"})[1:]
	withID := func(kind byte, owner, counter uint64, request []byte) []byte {
		op := []byte{kind, 0, 1} // in slot 1
		for _, n := range []uint64{owner, counter, uint64(deadline)} {
			op = binary.BigEndian.AppendUint64(op, n)
		}
		return slices.Concat(op, request)
	}
	c.call("a call and its copy", withID(once, 1, 1, request), withID(once, 1, 1, request))
	c.call("settle it", withID(settle, 1, 1, nil))
	c.call("another caller in its slot", withID(once, 2, 1, request))
	c.call("refused", withID(once, 1, 2, pinPoster.Encode(poster{})[1:]))
	c.call("settled before it has run", withID(settle, 1, 3, nil), withID(once, 1, 3, request))
	c.call("only if it frees space", withID(shrinking, 1, 4, request))
	c.call("malformed", withID(once, 1, 5, request[:len(request)-1]))
	c.runTimers(10_001)
	c.call("too late", withID(once, 1, 6, request))
	c.runTimers(1_200_000)
	c.call("after the sweep", withID(settle, 1, 1, nil), countPosters.Encode(struct{}{}))
}

// startUpgrade orders an upgrade with the consent of group 0, which has one member.
func (c *cluster) startUpgrade(name string, u protocol.Upgrade) {
	enable := &control.Enable{Proposal: c.propose((&directory.Upgrade{Upgrade: u}).Command())}
	enable.Proposal.Sign(w.Operator)
	enable.Consents = [][]byte{protocol.Group{Cluster: c.Config.Cluster, Members: c.Config.Members}.Consent(u, c.keys[0])}
	c.control(name, w.Caller, enable)
}

// upgradeTo returns the upgrade to the transcript's protocol version, or with it to a machine version other than 0.
func upgradeTo(t *w.Transcript, machine int) protocol.Upgrade {
	version := t.Version().Number
	return protocol.Upgrade{Version: version, Fingerprint: wire.Digest{byte(version)}, Machine: machine}
}

// activate puts an upgrade in force in group 0.
func (c *cluster) activate(u protocol.Upgrade) {
	c.startUpgrade("enable "+u.Subject(), u)
	for _, n := range c.directory().Nodes {
		c.witness("support", control.TopicSupport, uint64(n.ID), u.Number(), n.Key[:])
	}
	c.witness("activate", control.TopicActivate, 0, u.Number(), nil)
}

func machineVersions(t *w.Transcript) {
	c := startBoard(t, 2)
	probe := func(g *replicas) {
		g.Use(w.Caller, "default")
		g.call(fmt.Sprint("under machine version ", g.state().Policy.MachineVersion()),
			pinPoster.Encode(poster{Text: "plain"}), pinPoster.Encode(poster{Text: "coloured", Colour: "red"}), takePoster.Encode(struct{}{}))
	}
	probe(c.replicas)
	u := upgradeTo(t, 2)
	c.run("without consent", &directory.MachineUpgrade{Upgrade: directory.Upgrade{Upgrade: u}})
	c.activate(u)
	probe(c.replicas)
	c.startUpgrade("already in force", u)
	c.relay()
	c.startMove(1)
	c.finishMove(c.groups[0], c.groups[1])
	probe(c.groups[1])
}
