package recovery

import (
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/server/multihost"
)

// outboxBytes is how much of logs and states an outbox collects before it sends them.
const outboxBytes = 2 << 20

// outbox collects the packets of one task, so that they share a round of the node. A busy node has
// fewer rounds than a donor gets keep-alives, so with one packet in each, every answer would come too late.
type outbox struct {
	inRound func(do func(*multihost.Node)) // see AgentOptions
	packets []delivery                     // oldest first; at most what one full inbox causes
	bytes   int
}

func (o *outbox) add(to placement.Node, p control.Packet) {
	o.packets = append(o.packets, delivery{member: to, packet: p})
	switch m := p.Body.(type) {
	case *control.Export:
		o.bytes += len(m.Bytes)
	case *control.State:
		o.bytes += len(m.Blob)
	}
	if o.bytes >= outboxBytes {
		o.flush()
	}
}

// flush waits until the node has accepted the packets.
func (o *outbox) flush() {
	packets := o.packets
	if len(packets) == 0 {
		return
	}
	o.packets, o.bytes = nil, 0
	o.inRound(func(n *multihost.Node) {
		for _, x := range packets {
			n.SendRecovery(x.member, x.packet)
		}
	})
}
