package main

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/service/servicetest"
)

func TestBank(t *testing.T) {
	ctx := t.Context()
	c := servicetest.Start(t, kv.Machine{}).Client()
	var out strings.Builder
	if err := run(ctx, c, &out); err != nil || out.String() != strings.Repeat("total: 1600\n", tellers) {
		t.Fatalf("the bank printed %q, %v", out.String(), err)
	}

	bank, err := open(ctx, c) // which must keep the balances
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if err := transfer(ctx, bank, []byte("transfer/twice"), account(4), account(5), 50); err != nil {
			t.Fatal(err)
		}
	}
	if err := pay(ctx, bank, account(4), account(5), 50); !errors.Is(err, errFunds) {
		t.Errorf("an overdraft: %v", err)
	}
	// The tellers paid 14 from account 4, and 13 into it.
	if pair, _, err := bank.Get(ctx, account(4)); err != nil || string(pair.Value) != "49" {
		t.Errorf("the payer has %s, %v", pair.Value, err)
	}
}

func TestLaterFailuresLeaveAnUnknownOutcomeOpen(t *testing.T) {
	unknown := &client.Error{Outcome: client.OutcomeUnknown, Cause: "no answer"}
	refused := client.Refuse("", "a read has timed out")
	for _, x := range []struct {
		attempts []error // the last is repeated
		want     error
	}{
		{[]error{unknown, refused}, unknown},
		{[]error{unknown, client.ErrConflict}, unknown},
		{[]error{unknown, refused, nil}, nil},
		{[]error{unknown, errFunds}, errFunds},
		{[]error{client.ErrConflict, refused, nil}, refused},
		{[]error{client.ErrConflict}, client.ErrConflict},
	} {
		synctest.Test(t, func(t *testing.T) {
			made := 0
			err := repeat(func() error { made++; return x.attempts[min(made, len(x.attempts))-1] })
			if !errors.Is(err, x.want) {
				t.Errorf("%v: got %v, want %v", x.attempts, err, x.want)
			}
		})
	}
}
