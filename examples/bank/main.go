// Command bank moves money between accounts in different shards of a table, and shows that
// every snapshot has the same total meanwhile. See docs/guides/tables.md.
package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"strconv"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

const (
	accounts  = 16
	opening   = 100 // the first balance of each account
	tellers   = 4
	transfers = 5 // by each teller
)

var errFunds = errors.New("not enough money")

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: bank CLIENT-DIRECTORY")
	}
	c, err := client.Open(client.Options{Dir: os.Args[1], Timeout: time.Minute})
	if err == nil {
		err = run(context.Background(), c, os.Stdout)
		c.Close()
	}
	if err != nil {
		log.Fatal(err)
	}
}

// run has the tellers work at once, and prints the total whenever one of them has finished.
func run(ctx context.Context, c *client.Client, out io.Writer) error {
	bank, err := open(ctx, c)
	if err != nil {
		return err
	}
	done := make(chan error, tellers)
	for teller := range tellers {
		go func() { done <- work(ctx, bank, teller) }()
	}
	for range tellers {
		if err := <-done; err != nil {
			return err
		}
		sum, err := total(ctx, bank)
		if err != nil {
			return err
		}
		if _, err := fmt.Fprintln(out, "total:", sum); err != nil {
			return err
		}
	}
	return nil
}

func account(n int) []byte { return fmt.Appendf(nil, "account/%02d", n%accounts) }

// open creates the table and all its accounts, unless an earlier run has done so.
func open(ctx context.Context, c *client.Client) (*client.Table, error) {
	bank, err := c.CreateTable(ctx, "bank", client.TableOptions{TableLayout: client.TableLayout{Shards: 4}})
	if errors.Is(err, client.ErrTableExists) {
		bank, err = c.Table(ctx, "bank")
	}
	if err != nil {
		return nil, err
	}
	txn := kv.Txn{Compares: []kv.Compare{kv.Absent(account(0))}}
	for n := range accounts {
		txn.Then = append(txn.Then, kv.Put{Key: account(n), Value: []byte(strconv.Itoa(opening))})
	}
	_, _, err = bank.Txn(ctx, txn)
	return bank, err
}

// work makes one teller's transfers.
func work(ctx context.Context, bank *client.Table, teller int) error {
	for n := range transfers {
		from := teller*transfers + n
		err := pay(ctx, bank, account(from), account(from+7), 10+n)
		if err != nil && !errors.Is(err, errFunds) {
			return err
		}
	}
	return nil
}

// pay makes a transfer under a new ID, which makes it safe to repeat.
func pay(ctx context.Context, bank *client.Table, from, to []byte, amount int) error {
	id := []byte("transfer/" + rand.Text())
	return repeat(func() error { return transfer(ctx, bank, id, from, to, amount) })
}

// repeat retries a transfer that conflicted or whose outcome is unknown.
func repeat(attempt func() error) error {
	var unknown error // of an attempt that may still take effect, even if later ones fail
	for wait := 100 * time.Millisecond; ; wait *= 2 {
		err := attempt()
		switch {
		case err == nil || errors.Is(err, errFunds): // it has read the ID, and so knows the outcome
			return err
		case client.Unknown(err):
			unknown = err
		case unknown == nil && !errors.Is(err, client.ErrConflict):
			return err
		}
		if wait > 10*time.Second {
			return cmp.Or(unknown, err)
		}
		time.Sleep(wait)
	}
}

// transfer moves an amount between two different accounts, at most once for each id.
func transfer(ctx context.Context, bank *client.Table, id, from, to []byte, amount int) error {
	return bank.Update(ctx, func(tx *client.Tx) error {
		pairs, err := tx.GetAll(id, from, to)
		if err != nil || pairs[0].Version > 0 { // an earlier attempt has taken effect
			return err
		}
		payer, errPayer := strconv.Atoi(string(pairs[1].Value))
		payee, errPayee := strconv.Atoi(string(pairs[2].Value))
		if err := errors.Join(errPayer, errPayee); err != nil {
			return err
		} else if payer < amount {
			return errFunds
		}
		tx.Put(from, []byte(strconv.Itoa(payer-amount)))
		tx.Put(to, []byte(strconv.Itoa(payee+amount)))
		tx.Put(id, fmt.Appendf(nil, "%d from %s to %s", amount, from, to))
		return nil
	})
}

// total adds up all accounts as of one moment.
func total(ctx context.Context, bank *client.Table) (sum int, _ error) {
	snapshot, err := bank.Snapshot(ctx)
	if err != nil {
		return 0, err
	}
	err = snapshot.Pages(ctx, kv.Range{Interval: kv.Prefix([]byte("account/"))}, func(page kv.RangeReply, _ int64) error {
		for _, pair := range page.KVs {
			balance, err := strconv.Atoi(string(pair.Value))
			if err != nil {
				return err
			}
			sum += balance
		}
		return nil
	})
	return sum, err
}
