package model

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"
)

// Item is a DynamoDB item that is both a register and a counter. The zero Item stands for none.
type Item struct {
	Value string
	Count int64
}

// ItemOp is a kind of request for one item.
type ItemOp string

// The kinds.
const (
	ItemGet    ItemOp = "get"
	ItemPut    ItemOp = "put"  // replaces the item by one that has only Value
	ItemSwap   ItemOp = "swap" // sets Value if the item has Expect, or has no value while Expect is empty
	ItemAdd    ItemOp = "add"  // adds 1 to Count
	ItemDelete ItemOp = "delete"
)

// ItemAttempt is one HTTP request, and what its sender was told. An SDK's call may make several.
type ItemAttempt struct {
	Op            ItemOp
	Expect, Value string

	Outcome Outcome // a failed condition is Done, because it has read the item
	Old     Item    // before the request
	Refused bool    // its condition has failed
}

var itemModel = porcupine.Model{
	Init: func() any { return Item{} },
	Step: func(state, input, _ any) (bool, any) {
		a, old := input.(ItemAttempt), state.(Item)
		next, refused := old, a.Op == ItemSwap && old.Value != a.Expect
		switch {
		case refused:
		case a.Op == ItemPut:
			next = Item{Value: a.Value}
		case a.Op == ItemSwap:
			next.Value = a.Value
		case a.Op == ItemAdd:
			next.Count++
		case a.Op == ItemDelete:
			next = Item{}
		}
		return a.Outcome == Unknown || (a.Old == old && a.Refused == refused), next
	},
}

// ItemHistory has the attempts on an item that did not exist before. The zero ItemHistory is ready for concurrent use.
type ItemHistory struct {
	mu       sync.Mutex
	attempts []porcupine.Operation // in the order of their ends
}

// Record adds an attempt that has ended. One with an unknown outcome may take effect at any later time, or never.
func (h *ItemHistory) Record(a ItemAttempt, during Span) {
	if a.Outcome == NotDone || (a.Outcome == Unknown && a.Op == ItemGet) {
		return
	} else if a.Outcome == Unknown {
		during.To = never
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.attempts = append(h.attempts, porcupine.Operation{Input: a, Call: int64(during.From), Return: int64(during.To)})
}

// maxSearch bounds the check of a history, whose cost can double with each unknown outcome.
const maxSearch = 10 * time.Second

// Check requires the history to be linearizable. An error that is no violation means that there is no verdict.
func (h *ItemHistory) Check() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch porcupine.CheckOperationsTimeout(itemModel, h.attempts, maxSearch) {
	case porcupine.Ok:
		return nil
	case porcupine.Illegal:
		return Outcomes.Violated("the history of an item is not linearizable: %+v", h.attempts)
	default:
		return fmt.Errorf("a history of %d attempts takes too long to check", len(h.attempts))
	}
}

// Account has a balance, and the sum that each transfer has added to it, by the transfer's token. It opens empty.
type Account struct {
	Balance  int64
	Postings map[string]int64
}

// Payments records transfers with tokens between Accounts. The zero Payments is ready for concurrent use.
type Payments struct{ ledger Ledger }

// Attempt records that one request for a transfer begins. Call the result with its outcome.
func (p *Payments) Attempt(token string, from, to int, amount int64) func(Outcome) {
	return p.ledger.Write(token, describePostings(map[int]int64{from: -amount, to: amount}))
}

func describePostings(byAccount map[int]int64) string {
	return strings.TrimPrefix(fmt.Sprint(byAccount), "map") // which prints in the order of the keys
}

// Check judges a read of all accounts at one moment. Their total must be 0, and each transfer must have been
// applied whole and once, or not at all, as the outcomes of its attempts allow.
func (p *Payments) Check(accounts []Account, read Span) error {
	postings, total := map[string]map[int]int64{}, int64(0)
	for n, a := range accounts {
		unexplained := a.Balance
		for token, amount := range a.Postings {
			if postings[token] == nil {
				postings[token] = map[int]int64{}
			}
			postings[token][n] = amount
			unexplained -= amount
		}
		if unexplained != 0 {
			return Atomicity.Violated("the balance of account %d differs by %d from its transfers", n, unexplained)
		}
		total += a.Balance
	}
	if total != 0 {
		return Atomicity.Violated("accounts that add up to 0 hold %d", total)
	}
	found := map[string]string{}
	for token, byAccount := range postings {
		found[token] = describePostings(byAccount)
	}
	return p.ledger.CheckAll(found, read)
}

// Scanned has the values that the pages of a scan have returned for each key.
type Scanned map[string][]string

// CheckScan judges a scan that is no snapshot. It must return each unchanged key once, and only values that a key had meanwhile.
// In an index, a key that changes also changes its position, so it may be missed, or returned again with another value.
// No value may be written twice to a key, except by the attempts of one call.
func (l *Ledger) CheckScan(found Scanned, scan Span, ofIndex bool) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, key := range slices.Compact(slices.Sorted(slices.Values(slices.AppendSeq(slices.Collect(maps.Keys(l.writes)), maps.Keys(found))))) {
		possible, values := map[string]bool{}, found[key]
		l.possible(key, scan, possible, map[*change]bool{})
		mayMove := ofIndex && len(possible) > 1
		if slices.Contains(values, "") {
			return Durability.Violated("a scan (of an index: %t) returns %s without a value", ofIndex, key)
		}
		if len(values) == 0 && !mayMove {
			values = []string{""}
		}
		samePosition := len(slices.Compact(slices.Sorted(slices.Values(values)))) < len(values)
		if samePosition || (len(values) > 1 && !mayMove) {
			return Outcomes.Violated("a scan (of an index: %t) returns %s %d times: %q", ofIndex, key, len(values), values)
		} else if slices.ContainsFunc(values, func(v string) bool { return !possible[v] }) {
			return Durability.Violated("a scan (of an index: %t) returns %q for %s, but the reported outcomes allow only %q", ofIndex, values, key, slices.Sorted(maps.Keys(possible)))
		}
	}
	return nil
}

// CheckIndex requires an index to have exactly what its items imply.
func CheckIndex(name string, found, implied Scanned) error {
	for _, key := range slices.AppendSeq(slices.Sorted(maps.Keys(implied)), maps.Keys(found)) {
		if !slices.Equal(found[key], implied[key]) {
			return Atomicity.Violated("the index %s has %q for the item %q, which implies %q", name, found[key], key, implied[key])
		}
	}
	return nil
}
