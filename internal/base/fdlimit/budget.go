package fdlimit

import "sync"

const (
	unlimited    = 1 << 30
	runtimeFiles = 16       // standard streams, the poller and name lookups
	maxTables    = 16 << 10 // more would save few reopenings
)

// Advice is the next step for an error or a warning about the limit.
const Advice = "raise the limit to 65536 with `ulimit -n` or systemd's LimitNOFILE"

// Process is the budget of this process. It follows a limit that changes while the process runs.
var Process = NewBudget(systemLimit)

// Budget is a limit and the accounts that share it. It is safe for concurrent use, and so are they.
type Budget struct {
	limit func() int

	mu        sync.Mutex
	reserved  int
	borrowed  int
	borrowers map[*Account]struct{} // the accounts that use more than they have reserved
}

// NewBudget returns a budget without accounts.
func NewBudget(limit func() int) *Budget {
	return &Budget{limit: limit, borrowers: map[*Account]struct{}{}}
}

// Limit returns the number of descriptors that may be open.
func (b *Budget) Limit() int { return b.limit() }

// Tables returns how many sstables and tree files the nodes of the process may keep open. As many descriptors
// again are set aside for the store of a backup or a recovery, and for files in use.
func (b *Budget) Tables() int { return tables(b.limit()) }

func tables(limit int) int { return max(1, min(limit/8, maxTables)) }

// Portion returns the connections that a minor listener should reserve: as many as it wants,
// but at most a sixteenth of the limit.
func (b *Budget) Portion(wanted int) int { return max(1, min(wanted, b.limit()/16)) }

// Unreserved returns how many descriptors all accounts together may borrow. It is negative if
// the limit is too low for their reservations.
func (b *Budget) Unreserved() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.unreserved()
}

func (b *Budget) unreserved() int {
	limit := b.limit()
	return limit - runtimeFiles - 2*tables(limit) - b.reserved
}

// Hold reserves n descriptors until release is called.
func (b *Budget) Hold(n int) (release func()) {
	a := b.Account(nil)
	a.Reserve(n)
	return func() { a.Reserve(0) }
}

// Account counts the descriptors of one part of the process. The budget forgets it while it
// reserves and uses none.
type Account struct {
	budget         *Budget
	shed           func()
	reserved, used int
}

// Account returns an empty account. When its borrowed descriptors are needed, shed is called, and
// must close connections until Use reports true. It may be nil if Use is never called.
func (b *Budget) Account(shed func()) *Account { return &Account{budget: b, shed: shed} }

// Reserve sets the number of descriptors that the account may always use. It takes them back from
// borrowers if necessary, so the caller must hold no lock that a shed function takes.
func (a *Account) Reserve(n int) {
	for _, borrower := range a.reserve(n) {
		borrower.shed()
	}
}

func (a *Account) reserve(n int) (mustShed []*Account) {
	b := a.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	a.set(n, a.used)
	if b.borrowed > b.unreserved() {
		for borrower := range b.borrowers {
			mustShed = append(mustShed, borrower)
		}
	}
	return mustShed
}

// Use records that the account has n descriptors open, and reports whether it may keep them all.
func (a *Account) Use(n int) bool {
	b := a.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	a.set(a.reserved, n)
	return n <= a.reserved || b.borrowed <= b.unreserved()
}

func (a *Account) set(reserved, used int) {
	b := a.budget
	b.reserved += reserved - a.reserved
	b.borrowed += max(used-reserved, 0) - max(a.used-a.reserved, 0)
	a.reserved, a.used = reserved, used
	if used > reserved {
		b.borrowers[a] = struct{}{}
	} else {
		delete(b.borrowers, a)
	}
}
