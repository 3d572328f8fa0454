package pbft

import (
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// quota limits the items that a queue holds for clients, and their bytes: at most
// Params.PendingCount and PendingSize in all, ClientCount and ClientSize of one client.
//
// Thousands of processes may share a key, each with one small item. If most were refused, every replica
// would refuse others, and then fetch or relay them. So the queue lends the places that nobody else needs.
type quota struct {
	p     *message.Params
	total usage
	each  map[auth.PublicKey]usage // of the clients that have an item

	forPeers bool // one part in peerReserve of the items is not for clients
	lends    bool // a client may exceed ClientCount while the queue is less than half full
}

type usage struct{ count, size int }

// One part in quotaReserve is kept for clients that have no item yet. Otherwise a
// few clients could keep all others out.
const quotaReserve = 16

const peerReserve = 8

// reserved returns how many items only peers may add.
func (q *quota) reserved() int {
	if !q.forPeers {
		return 0
	}
	return q.p.PendingCount / peerReserve
}

func newQuota(p *message.Params) quota { return quota{p: p, each: map[auth.PublicKey]usage{}} }

func (q *quota) holds(client auth.PublicKey) bool { return q.each[client].count > 0 }

// full reports whether an item of size bytes would exceed a limit.
func (q *quota) full(client auth.PublicKey, size int) bool {
	return q.fullLending(client, size, q.p.PendingCount/2)
}

// fullLending is full for a queue that lends places while it has fewer than so many items.
func (q *quota) fullLending(client auth.PublicKey, size, items int) bool {
	all, own := q.total, q.each[client]
	if own.count > 0 {
		all = usage{all.count + q.p.PendingCount/quotaReserve, all.size + q.p.PendingSize/quotaReserve}
	}
	return all.count+q.reserved() >= q.p.PendingCount || all.size+size > q.p.PendingSize || own.size+size > q.p.ClientSize ||
		q.exhausted(client) && (!q.lends || q.total.count >= items)
}

// exhausted reports whether a client's next item would need a borrowed place.
func (q *quota) exhausted(client auth.PublicKey) bool { return q.each[client].count >= q.p.ClientCount }

// add accounts for items that enter the queue or, with negative values, leave it.
func (q *quota) add(client auth.PublicKey, count, size int) {
	q.total = usage{q.total.count + count, q.total.size + size}
	if own := q.each[client]; own.count+count > 0 {
		q.each[client] = usage{own.count + count, own.size + size}
	} else {
		delete(q.each, client)
	}
}
