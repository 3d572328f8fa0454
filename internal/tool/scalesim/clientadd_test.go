package scalesim

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

const (
	clientAddTarget = 20_000 // bytes for any node
	earlierClients  = 300
	// slotBytes is what a backup in a group of four receives to order one slot and to certify it:
	// a batch, a pre-prepare, two prepares, and three commits and checkpoint votes.
	slotBytes = 103 + 174 + 2*174 + 3*(109+206)
)

func newClient(number int) *directory.PutClient {
	name := fmt.Sprint("client-", number)
	return &directory.PutClient{Client: directory.Client{Key: sha256.Sum256([]byte(name)), Name: name, Rights: directory.Write}}
}

func (w *world) frameBytes(m control.Message) int {
	return len(control.Packet{Body: m}.Frame(w.group0.Epoch.Config.Cluster).Raw())
}

func (w *world) request(op control.Op) []byte {
	q := message.Request{Keyspace: pbft.ClusterKeyspace, Number: 1}
	return message.NewRequest(w.group0.Epoch.Config, directorytest.Signer(0), q, [][]byte{control.EncodeOp(0, op)}).Frame().Raw()
}

// addClient returns the bytes that each node receives for a new client. It assumes that every
// hint to a node of other groups opens a link, on which both ends announce their version twice.
func (w *world) addClient(command *directory.PutClient, quiet bool) []int {
	received, before, toKeepers := make([]int, len(w.Nodes)), w.Policy, 0
	w.Edit(func(d *directory.Directory) {
		if must(w.t, d.Run(command)); !quiet {
			d.RequireConfirmations()
		}
	})
	w.Edit(func(d *directory.Directory) {
		for _, g := range w.LiveGroups() {
			if status := g.Status; g.ID == 0 || !w.Policy.Quiet(before.Number) {
				status.Number, status.Policy = status.Number+1, w.Policy.Number
				d.Report(g.ID, status)
				toKeepers += int(min(g.ID, 1)) * len(g.Seats.Nodes) * w.frameBytes(&control.Progress{Status: status})
			}
		}
	})
	ask := w.frameBytes(&control.GetDirectory{Cursor: new(directory.Download).Cursor(w.behind)})
	pages := w.download()
	change := control.NewStatement(control.TopicPolicyChange, 0, w.Policy.Number, codec.Encode(before.ChangeTo(w.Policy)))
	statement := w.frameBytes(&control.Relay{Request: w.request(&control.Witness{Statements: []control.Statement{change}})})
	proposal := directory.Proposal{Command: command}
	proposal.Sign(directorytest.Signer(0))
	for _, n := range w.Nodes {
		received[n.ID] += pages
		for _, id := range n.Groups {
			if received[n.ID] += slotBytes; id == 0 {
				received[n.ID] += len(w.request(&control.Submit{Proposal: proposal, Quiet: quiet})) + toKeepers
				continue
			}
			seats := w.Groups[id].Seats
			for _, author := range seats.Nodes[:seats.Size().Weak()] {
				if author != n.ID {
					received[n.ID] += statement
				}
			}
		}
	}
	w.spread(received, ask)
	return received
}

// spread adds the hints of a new version, and each node's request to the first that tells it.
func (w *world) spread(received []int, ask int) {
	hello, queue, told := w.frameBytes(&control.Hello{}), slices.Clone(w.Groups[0].Seats.Nodes), map[int]bool{}
	for _, id := range queue {
		told[id] = true
	}
	for ; len(queue) > 0; queue = queue[1:] {
		n := w.Nodes[queue[0]]
		for _, id := range w.Audience(n.ID) {
			if received[id] += hello; !told[id] {
				told[id], queue, received[n.ID] = true, append(queue, id), received[n.ID]+ask
			}
			if !slices.ContainsFunc(n.Groups, func(g uint64) bool { return slices.Contains(w.Nodes[id].Groups, g) }) {
				received[id], received[n.ID] = received[id]+2*hello, received[n.ID]+2*hello
			}
		}
	}
}

// checkClientAdd requires that a new client costs every node little, however many there are of either.
func (w *world) checkClientAdd() {
	w.Edit(func(d *directory.Directory) {
		for number := range earlierClients {
			must(w.t, d.Run(newClient(number)))
		}
	})
	w.download()
	for i, quiet := range []bool{true, false} {
		received, keeper := w.addClient(newClient(earlierClients+i), quiet), 0
		for _, id := range w.Groups[0].Seats.Nodes {
			keeper = max(keeper, received[id])
		}
		slices.Sort(received)
		most := received[len(received)-1]
		w.t.Logf("client add     quiet %-5t  median %d bytes  most %d  in group 0 %d", quiet, received[len(received)/2], most, keeper)
		if (most <= clientAddTarget) != quiet && len(w.Nodes) >= 100 {
			w.t.Errorf("want at most %d bytes for a quiet command, and more for another", clientAddTarget)
		}
	}
}

// TestScaleOfMeasuredJoins adds nodes one at a time to a cluster that is balanced by bytes.
func TestScaleOfMeasuredJoins(t *testing.T) {
	testenv.FullTier(t)
	const perNode, joins = 32, 4
	eachSizeOf(t, cmp.Or(os.Getenv("SCALE_MEASURED"), "100"), func(t *testing.T, nodes int) {
		c := filled(t, nodes, keyspaces(1, perNode*nodes, equal))
		before, _ := c.Fullest()
		settle(t, c)
		copied := c.CopiedBytes
		for range joins {
			must(t, c.Add(1))
			settle(t, c)
		}
		fullest, _ := c.Fullest()
		over := float64(c.CopiedBytes-copied) / float64(joins*4*perNode*equal(0).Bytes)
		if t.Logf("fullest %.2f by hash space, %.2f measured; copied/ideal %.2f for each join", before, fullest, over); fullest > 1.15 || over > 1.5 {
			t.Error("want at most 1.15 and 1.5")
		}
	})
}
