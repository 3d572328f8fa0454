package main

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
)

const (
	customers      = 10_000
	hotCustomers   = 100
	openingBalance = 10_000
	customerPrefix = "customer"
)

// A customer is one route of the table, with two accounts.
func checking(customer int) string { return fmt.Sprintf("%s%05d/checking", customerPrefix, customer) }
func savings(customer int) string  { return fmt.Sprintf("%s%05d/savings", customerPrefix, customer) }

// account also records the money that has entered or left the bank through it. Both fields have
// the same total in every consistent state, so a report can check it while transactions run.
type account struct{ balance, deposited int64 }

func (a account) encode() []byte { return fmt.Append(nil, a.balance, a.deposited) }

func decodeAccounts(values [][]byte) ([]account, error) {
	accounts := make([]account, len(values))
	for i, value := range values {
		balance, deposited, _ := strings.Cut(string(value), " ")
		var errs [2]error
		accounts[i].balance, errs[0] = strconv.ParseInt(balance, 10, 64)
		accounts[i].deposited, errs[1] = strconv.ParseInt(deposited, 10, 64)
		if err := errors.Join(errs[:]...); err != nil {
			return nil, fmt.Errorf("an account holds %q: %w", value, err)
		}
	}
	return accounts, nil
}

func (a *account) deposit(amount int64) {
	a.balance, a.deposited = a.balance+amount, a.deposited+amount
}

func (a *account) pay(to *account, amount int64) {
	a.balance, to.balance = a.balance-amount, to.balance+amount
}

func total(accounts []account) (sum account) {
	for _, a := range accounts {
		sum = account{sum.balance + a.balance, sum.deposited + a.deposited}
	}
	return sum
}

// bankTxn reads the accounts with some keys, and writes those that apply changes.
type bankTxn struct {
	keys  []string
	apply func(accounts []account)
}

// randomBankTxn draws one of SmallBank's six transactions for two different customers.
func randomBankTxn(first, second int) bankTxn {
	amount := 1 + rand.Int64N(100)
	switch percent := rand.IntN(100); {
	case percent < 15: // Amalgamate
		return bankTxn{[]string{savings(first), checking(first), checking(second)}, func(a []account) {
			a[0].pay(&a[2], a[0].balance)
			a[1].pay(&a[2], a[1].balance)
		}}
	case percent < 30: // Balance
		return bankTxn{[]string{savings(first), checking(first)}, func([]account) {}}
	case percent < 45: // DepositChecking
		return bankTxn{[]string{checking(first)}, func(a []account) { a[0].deposit(amount) }}
	case percent < 70: // SendPayment
		return bankTxn{[]string{checking(first), checking(second)}, func(a []account) {
			if a[0].balance >= amount {
				a[0].pay(&a[1], amount)
			}
		}}
	case percent < 85: // TransactSavings
		return bankTxn{[]string{savings(first)}, func(a []account) { a[0].deposit(amount) }}
	default: // WriteCheck
		return bankTxn{[]string{savings(first), checking(first)}, func(a []account) {
			if total(a).balance < amount {
				a[1].deposit(-1) // the penalty for an overdraft
			}
			a[1].deposit(-amount)
		}}
	}
}

// run returns the writes for the values that were read, and the money that they add to the bank.
func (t bankTxn) run(values [][]byte) (writes []pair, deposited int64, _ error) {
	before, err := decodeAccounts(values)
	if err != nil {
		return nil, 0, err
	}
	after := slices.Clone(before)
	t.apply(after)
	for i, a := range after {
		if a != before[i] {
			writes = append(writes, pair{[]byte(t.keys[i]), a.encode()})
		}
	}
	return writes, total(after).deposited - total(before).deposited, nil
}
