package txnparts

import (
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/kv"
)

// Store is a keyspace or, if Table is set, one of its tables.
type Store struct{ Keyspace, Table string }

// Within completes the store that one comparison or operation names with that of the whole
// transaction. A keyspace without a table means that keyspace itself.
func (s Store) Within(whole Store) Store {
	if s == (Store{}) {
		return whole
	} else if s.Keyspace == "" {
		s.Keyspace = whole.Keyspace
	}
	return s
}

// String names the store in an error.
func (s Store) String() string {
	switch {
	case s.Table == "" && s.Keyspace == "":
		return "the keyspace"
	case s.Table == "":
		return fmt.Sprintf("keyspace %.80q", s.Keyspace)
	case s.Keyspace == "":
		return fmt.Sprintf("table %.80q", s.Table)
	}
	return fmt.Sprintf("table %.80q of keyspace %.80q", s.Table, s.Keyspace)
}

// Part is what a transaction does in one store.
type Part struct {
	Store Store
	Op    kv.Txn
}

// Txn collects a transaction. The zero value is an empty one. Its methods that add something
// return an advice.Error if that would make too many parts.
type Txn struct {
	Parts []Part // at most twophase.MaxParts, in the order of their first use

	then, otherwise []int // for each operation of the branch, the index of its part
}

func (t *Txn) part(s Store) (int, error) {
	if i := slices.IndexFunc(t.Parts, func(p Part) bool { return p.Store == s }); i >= 0 {
		return i, nil
	}
	if len(t.Parts) == twophase.MaxParts {
		return 0, advice.Refuse("split the transaction", "the transaction names more than %d keyspaces and tables", twophase.MaxParts)
	}
	t.Parts = append(t.Parts, Part{Store: s})
	return len(t.Parts) - 1, nil
}

// If adds a comparison.
func (t *Txn) If(s Store, c kv.Compare) error {
	i, err := t.part(s)
	if err == nil {
		t.Parts[i].Op.Compares = append(t.Parts[i].Op.Compares, c)
	}
	return err
}

// Then adds an operation that runs if all comparisons hold.
func (t *Txn) Then(s Store, op kv.Op) error {
	i, err := t.part(s)
	if err == nil {
		t.Parts[i].Op.Then, t.then = append(t.Parts[i].Op.Then, op), append(t.then, i)
	}
	return err
}

// Else adds an operation that runs otherwise.
func (t *Txn) Else(s Store, op kv.Op) error {
	i, err := t.part(s)
	if err == nil {
		t.Parts[i].Op.Else, t.otherwise = append(t.Parts[i].Op.Else, op), append(t.otherwise, i)
	}
	return err
}

// Merge takes a reply for each of at least one part, and returns the reply to the whole transaction.
func (t *Txn) Merge(replies []kv.TxnReply) kv.TxnReply {
	whole, order := kv.TxnReply{Succeeded: replies[0].Succeeded}, t.otherwise
	if whole.Succeeded {
		order = t.then
	}
	taken := make([]int, len(replies))
	for _, i := range order {
		whole.Replies = append(whole.Replies, replies[i].Replies[taken[i]])
		taken[i]++
	}
	return whole
}
