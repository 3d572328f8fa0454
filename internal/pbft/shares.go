package pbft

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

const (
	// excessTicks is how often the primary orders one request for each peer that nobody else vouches for.
	excessTicks = 200
	// excessPatience is how long a backup waits for that. It may have handed over one other such request.
	excessPatience = 3 * excessTicks
	// heartbeatTicks is how long a primary that holds a relayed request back lets the group be idle.
	heartbeatTicks = 10
)

// Shares counts a pending request towards its client's share of the process, and reports whether it did.
// Unless force is set, it may refuse, and is then asked again in later rounds.
type Shares func(q *message.Request, force bool) bool

// sharing applies the clients' shares to the requests that peers relay or announce.
//
// A primary that ordered whatever a backup relays would let one faulty backup serve a client without
// limit. But each node keeps its own shares, so a primary that simply held such a request back could be
// accused of censorship by a correct backup. Backups therefore vouch for requests by announcing them:
//
//  1. A request that exceeds its client's share here is an excess one. It is not proposed, timed or vouched for.
//  2. That ends when the share has room, or when f+1 backups vouch for it, because one of them is correct.
//  3. A backup holds a request against the primary only once 2f+1 backups vouch for it. The primary has
//     then heard f+1 of them. There are that many correct backups if the primary is faulty, and in a group
//     of six or nine also if a zone is down. Waiting for more would leave a slow primary unjudged then.
//  4. A request that never finds them, such as one with a rival, is ordered within excessPatience.
//
// For example, a faulty backup of four relays 60 scans of a client that is in debt. The primary announces
// them, and the other backups fetch them. Each scan waits until one of these three has room for it.
type sharing struct {
	enabled bool            // see Replica.EnableFairOrdering
	shares  Shares          // nil admits everything
	excess  []*entry        // by arrival; between rounds, only pending ones
	passAt  []message.Ticks // by peer: when rule 4 next applies
}

// SetShares names the function that accounts for each request that becomes pending.
func (r *Replica) SetShares(shares Shares) { r.sharing.shares = shares }

// EnableFairOrdering lets Shares hold requests back, and has clients take turns while batches reach
// their cost limit. Every correct member must know these rules, and have announcements enabled.
func (r *Replica) EnableFairOrdering() {
	r.sharing.enabled, r.reads.quota.lends, r.pool.quota.lends = true, true, !r.rationing()
}

// vouchers counts the backups that have announced a request.
func (r *Replica) vouchers(e *entry) int {
	holders := r.offers.holders(e.request.Frame().Digest())
	if holders.Has(r.cfg.Primary(r.view)) {
		return holders.Len() - 1
	}
	return holders.Len()
}

// fitsShare applies rule 2, unless the request is to count in any case.
func (r *Replica) fitsShare(e *entry, force bool) bool {
	s := &r.sharing
	force = force || !s.enabled || r.vouchers(e) >= r.n.Weak()
	e.counted = e.counted || s.shares == nil || s.shares(e.request, force)
	return e.counted && r.fitsPace(e, force)
}

// holdExcess applies rule 1. The primary asks who vouches for the request, in case it has missed that.
func (r *Replica) holdExcess(e *entry) {
	e.excess, e.waiting = true, true
	r.sharing.excess = append(r.sharing.excess, e)
	x := r.offers.hold(e, r.now)
	x.next = r.now
}

// reviewExcess releases the excess requests whose time has come. Those of one client get its share in order.
func (r *Replica) reviewExcess() {
	if len(r.sharing.excess) == 0 {
		return
	}
	refused := map[auth.PublicKey]bool{}
	r.sharing.excess = slices.DeleteFunc(r.sharing.excess, func(e *entry) bool {
		if e.gone {
			return true
		}
		force := !e.excess || r.vouchers(e) >= r.n.Weak() || r.passes(e)
		behindOlder := !force && !e.counted && refused[e.request.Client]
		if behindOlder || !r.fitsShare(e, force) {
			if !e.counted {
				refused[e.request.Client] = true
			}
			return false
		}
		e.excess = false
		r.pool.release(e, r.now)
		r.offerRequest(e, e.proposed || e.by != 0 && r.isPrimary())
		return true
	})
}

// passes applies rule 4 at the primary. A request that can no longer execute uses up no peer's turn.
func (r *Replica) passes(e *entry) bool {
	if !r.isPrimary() || r.now < e.arrived+excessTicks {
		return false
	}
	for id, at := range r.sharing.passAt {
		if e.by.Has(id) && r.now >= at {
			if r.judgeNow(e.request) != Executed {
				r.sharing.passAt[id] = r.now + excessTicks
			}
			return true
		}
	}
	return false
}

// owesHeartbeat reports whether the primary must order an empty batch. A backup that sees no slot at all
// leaves the view without waiting for vouchers, so that a crashed primary is replaced as quickly as ever.
func (r *Replica) owesHeartbeat() bool {
	return r.now >= r.exec.progress+heartbeatTicks && slices.ContainsFunc(r.sharing.excess, func(e *entry) bool { return e.by != 0 })
}

// isVouched applies rule 3. The primary has accepted a request that it has proposed before.
func (r *Replica) isVouched(e *entry) bool {
	return !r.sharing.enabled || r.isPrimary() || e.proposed || e.postponed || r.vouchers(e) > 2*r.n.F()
}

// seekVouchers is isVouched, but also announces the request, which the other holders answer by doing so too.
func (r *Replica) seekVouchers(e *entry) bool {
	if r.isVouched(e) {
		return true
	}
	e.sought = true
	if x := r.offers.hold(e, r.now); !x.holders.Has(r.self) {
		r.announce(x)
	}
	return false
}

// awaitsHolders reports whether a request's announcement is to be repeated.
func (r *Replica) awaitsHolders(e *entry) bool {
	if e.excess {
		return r.isPrimary()
	}
	return e.waiting || e.sought && !r.isVouched(e)
}
