// Command ledger is a replicated double-entry ledger on the library: payments
// move money, none makes any, also while one of four replicas lies or is down.
// See docs/guides/own-state-machine.md.
package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"log"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/service/servicecli"
)

const (
	bank    = "bank"            // its balance is what all others have, below zero
	most    = math.MaxInt64 / 2 // money there can be: no sum overflows
	maxName = 64                // bytes
	page    = 1000              // accounts in one answer

	paymentPrefix = " " // rows of payment IDs sort before all accounts
	firstName     = "!" // the lowest name of an account
)

type ledger struct{}

// Execute implements machine.Machine. It understands
//
//	pay FROM TO AMOUNT ID   at most once for each ID
//	balances [FIRST]        in the order of names
//
// Operations are hostile input: all else changes nothing.
func (ledger) Execute(rows machine.Rows, call machine.Call) []byte {
	words := strings.Fields(string(call.Op))
	switch {
	case slices.ContainsFunc(words, func(w string) bool { return len(w) > maxName || w < firstName }):
	case len(words) == 5 && words[0] == "pay":
		return payOnce(rows, words[1], words[2], words[3], words[4])
	case len(words) == 4 && words[0] == "pay": // logs of older versions hold payments without an ID
		return pay(rows, words[1], words[2], words[3])
	case len(words) == 1 && words[0] == "balances":
		return balances(rows, firstName)
	case len(words) == 2 && words[0] == "balances":
		return balances(rows, words[1])
	}
	return []byte("refused: not understood")
}

// payOnce remembers the result of each payment ID. A payment whose outcome is
// unknown may still take effect, even after a read of the balances that missed
// it, so the only safe retry is one with the same ID. Refusals are remembered
// too: a late copy must not succeed after its retry was refused.
func payOnce(rows machine.Rows, from, to, amount, id string) []byte {
	key, terms := []byte(paymentPrefix+id), fmt.Appendln(nil, from, to, amount)
	if row, seen := rows.Get(key); seen {
		if result, same := bytes.CutPrefix(row, terms); same {
			return bytes.Clone(result)
		}
		return []byte("refused: the ID belongs to another payment")
	}
	result := pay(rows, from, to, amount)
	rows.Set(key, append(terms, result...))
	return result
}

// pay writes both entries or none: what one account loses the other gets.
func pay(rows machine.Rows, from, to, number string) []byte {
	amount, err := strconv.ParseInt(number, 10, 64)
	if err != nil || amount <= 0 || amount > most {
		return []byte("refused: no amount of money")
	}
	left := balance(rows, from) - amount
	if from == bank && left < -most || from != bank && left < 0 {
		return []byte("refused: not enough money")
	}
	set(rows, from, left)
	set(rows, to, balance(rows, to)+amount) // read after the write: from may be to
	return []byte("paid")
}

func balance(rows machine.Rows, account string) int64 {
	value, _ := rows.Get([]byte(account))
	amount, _ := strconv.ParseInt(string(value), 10, 64)
	return amount // 0 if there is no such account
}

func set(rows machine.Rows, account string, amount int64) {
	rows.Set([]byte(account), strconv.AppendInt(nil, amount, 10))
}

func balances(rows machine.Rows, first string) []byte {
	var out []byte
	left := page
	rows.Scan([]byte(first), nil, func(account, amount []byte) bool {
		out = fmt.Appendf(out, "%s %s\n", account, amount)
		left--
		return left > 0
	})
	return out
}

// do runs one operation. A payment without an ID gets a random one.
func do(o client.Options, words []string) (string, error) {
	c, err := client.Open(o)
	if err != nil {
		return "", err
	}
	defer c.Close()
	op := strings.Join(words, " ")
	if words = strings.Fields(op); len(words) == 4 && words[0] == "pay" {
		op += " " + rand.Text()
	}
	result, err := c.Do(context.Background(), []byte(op))
	if client.Unknown(err) {
		err = fmt.Errorf("%w\nthis retry is safe: ledger do %s %s", err, o.Dir, op)
	}
	return strings.TrimSpace(string(result)), err
}

// main adds the command do to those of servicecli, such as init, start, backup and recover.
func main() {
	args := os.Args[1:]
	if len(args) == 0 || args[0] != "do" {
		servicecli.Main(ledger{}) // it does not return
	}
	if len(args) < 3 {
		log.Fatal("usage: ledger do DIR pay FROM TO AMOUNT [ID] | ledger do DIR balances [FIRST]")
	}
	result, err := do(client.Options{Dir: args[1]}, args[2:])
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(result)
}
