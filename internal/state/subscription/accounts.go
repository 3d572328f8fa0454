package subscription

import (
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/internal/base/admission"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// One write can cost a replica a link and a frame for each of thousands of subscriptions, and it is
// not the subscriber who asks for that work at the time. So each client key has a token bucket, in
// the units of a read's cost (about 150 ns each):
//
//   - Above pauseDebt the key's updates wait. They then carry more revisions each, which is cheaper.
//   - If the links alone take it above maxDebt, its subscriptions end. The client then reads, and
//     the node schedules reads by its share.
//
// A key earns at most a quarter of the replica's time, and all keys together half of it.
const (
	matchWork          = 1
	linkWork           = 3
	frameWork          = 100
	hashedBytesPerWork = 128
	sentBytesPerWork   = 256
	// A check of rights decodes the operation, and intersects and hashes the ranges, besides the rows that it reads.
	checkedBytesPerWork = 32

	keyWorkPerTick = 1 << 14
	allWorkPerTick = 1 << 15
	pauseDebt      = 1 << 18
	maxDebt        = 1 << 20
	// streamDebt adds to maxDebt for each subscription, so that one full batch does not end those of a fleet.
	streamDebt = 64 * (matchWork + linkWork)

	// plainWork is what a key's subscriptions may cost in one flush without counting towards its share of the node.
	plainWork = 1 << 12
)

// account is the subscriptions of one client key.
type account struct {
	client  auth.PublicKey
	streams []*stream // in the order of opening; bounded by Limits.Subscriptions
	due     []*stream // that have something to send; may include closed ones until the next flush

	debt       int // work that its bucket has not earned back yet
	unreported int // work since the last flush
}

func (a *account) paused() bool    { return a.debt > pauseDebt }
func (a *account) overdrawn() bool { return a.debt > maxDebt+streamDebt*len(a.streams) }

// backlog returns the cost of all its streams' backlogs.
func (a *account) backlog() (cost int) {
	for _, s := range a.streams {
		cost += s.cost
	}
	return cost
}

// accounts are those of the keys that have subscriptions or debt. Closing a subscription forgives nothing.
type accounts struct {
	byClient map[auth.PublicKey]*account
	all      []*account                // the same, oldest first
	debtors  []*account                // those with debt
	weights  admission.Table[*account] // of their streams
	paidAt   message.Ticks
}

func (as *accounts) of(client auth.PublicKey) *account {
	a := as.byClient[client]
	if a == nil {
		a = &account{client: client}
		as.byClient[client], as.all = a, append(as.all, a)
	}
	return a
}

func (as *accounts) charge(a *account, work int) {
	if a.debt == 0 && work > 0 {
		as.debtors = append(as.debtors, a)
	}
	a.debt, a.unreported = a.debt+work, a.unreported+work
}

// earn divides the work of the ticks that have passed equally among the debtors. What one of them does
// not need goes to those with more debt.
func (as *accounts) earn(now message.Ticks) {
	ticks := int(min(now-as.paidAt, 1<<16))
	as.paidAt = now
	if ticks == 0 {
		return
	}
	slices.SortStableFunc(as.debtors, func(a, b *account) int { return cmp.Compare(a.debt, b.debt) })
	left := ticks * allWorkPerTick
	for i, a := range as.debtors {
		paid := min(a.debt, ticks*keyWorkPerTick, max(left/(len(as.debtors)-i), 1))
		a.debt, left = a.debt-paid, left-paid
	}
	as.debtors = slices.DeleteFunc(as.debtors, func(a *account) bool { return a.debt == 0 })
}

// dropIdle forgets the accounts that have neither subscriptions nor debt.
func (as *accounts) dropIdle() {
	as.all = slices.DeleteFunc(as.all, func(a *account) bool {
		idle := len(a.streams) == 0 && a.debt == 0
		if idle {
			delete(as.byClient, a.client)
		}
		return idle
	})
}
