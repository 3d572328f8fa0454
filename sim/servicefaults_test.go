package sim_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/service"
	"github.com/tagma-db/tagma/sim"
)

var (
	lend     = service.NewMethod[string, int64]("lend")
	giveBack = service.NewMethod[string, struct{}]("give-back")
	lent     = service.NewQuery[struct{}, int64]("lent")
	overdue  = service.NewTimer[string]("overdue")
	loans    = service.NewMap[string, int64]("loans")
	total    = service.NewCounter("total")
	recalled = service.NewTopic[string]("recalled")
)

// library is a service that lends books for 30 seconds, and for an hour from version 2 on. It makes at most one mistake.
func library(release int, mistake string) *service.Service {
	s, calls := service.New("library"), int64(0)
	lendFor := func(term time.Duration) func(*service.Tx, string) (int64, error) {
		return func(tx *service.Tx, book string) (int64, error) {
			if _, taken := loans.Get(tx, book); taken {
				return 0, service.Error("the book is lent")
			}
			since := tx.Now().Unix()
			switch calls++; mistake {
			case "clock":
				since = time.Now().Unix()
			case "map":
				for since = range map[int64]bool{1: true, 2: true} {
					break
				}
			case "variable":
				since = calls
			case "panic":
				since = int64(book[1])
			}
			loans.Set(tx, book, since)
			overdue.Set(tx, book, term)
			return total.Add(tx, 1), nil
		}
	}
	lend.Handle(s, lendFor(30*time.Second))
	if release >= 2 && mistake == "ungated" {
		s = service.New("library")
		lend.Handle(s, lendFor(time.Hour))
	} else if release >= 2 {
		lend.Handle(s.Since(2), lendFor(time.Hour))
	}
	giveBack.Handle(s, func(tx *service.Tx, book string) (struct{}, error) {
		if _, taken := loans.Get(tx, book); taken {
			if release >= 2 && mistake == "another read" {
				total.Get(tx)
			}
			loans.Delete(tx, book)
			overdue.Cancel(tx, book)
			total.Add(tx, -1)
		}
		return struct{}{}, nil
	})
	overdue.Handle(s, func(tx *service.Tx, book string) error {
		loans.Delete(tx, book)
		recalled.Emit(tx, book)
		if mistake != "miscount" {
			total.Add(tx, -1)
		}
		return nil
	})
	lent.Handle(s, func(v service.View, _ struct{}) (int64, error) {
		if mistake == "clock in a query" {
			return int64(time.Now().Year()), nil
		}
		return total.Get(v), nil
	})
	recalled.Allow(s, func(v service.View) bool {
		if release >= 2 && mistake == "another read in a rule" {
			total.Get(v)
		}
		return true
	})
	return s
}

func libraryOptions(mistake string) sim.CheckOptions {
	return sim.CheckOptions{
		Machine:  func() machine.Machine { return library(2, mistake) },
		Previous: func() machine.Machine { return library(1, mistake) },
		Operation: func(c *sim.Chooser, _ sim.Exchange) []byte {
			book := string(rune('a' + c.Choose(5)))
			return [][]byte{lend.Encode(book), lend.Encode(book), giveBack.Encode(book), lent.Encode(struct{}{}), []byte(book)}[c.Choose(5)]
		},
		Invariant: func(rows machine.Rows) error {
			v, n := service.ViewOf(rows), int64(0)
			for range loans.All(v) {
				n++
			}
			if n != total.Get(v) {
				return fmt.Errorf("%d loans, but a total of %d", n, total.Get(v))
			}
			return nil
		},
	}
}

// A service cannot have the faults of Read and Expire: a query cannot write and answers ordered reads
// too, and a timer is deleted before its handler runs.
func TestCheckNamesFaultsOfAService(t *testing.T) {
	for _, f := range []struct{ mistake, kind, evidence string }{
		{"clock", "use of the wall clock", "loans"},
		{"clock in a query", "use of the wall clock", "lent"},
		{"map", "map order", "loans"},
		{"variable", "state outside the rows", "loans"},
		{"ungated", "a change that no version gates", "overdue"},
		{"another read", "a change that no version gates", "a different amount of work"},
		{"another read in a rule", "a change that no version gates", "a different amount of work"},
		{"miscount", "a broken invariant", "After Expire("},
		{"panic", "a panic", "servicefaults_test.go"},
	} {
		t.Run(f.mistake, func(t *testing.T) { mustName(t, libraryOptions(f.mistake), f.kind, f.evidence) })
	}
	o := libraryOptions("")
	o.Runs = int(testenv.Runs(32))
	sim.CheckWith(t, o)
}
