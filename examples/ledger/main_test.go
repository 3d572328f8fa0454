package main

import (
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/service/servicetest"
)

func TestRetriedPaymentIsMadeOnce(t *testing.T) {
	cluster := servicetest.Start(t, ledger{})
	options := client.Options{Dir: cluster.Dir(), Timeout: time.Minute}
	expect := func(op, want string) {
		t.Helper()
		if got, err := do(options, strings.Fields(op)); err != nil || got != want {
			t.Fatalf("%s: %q, %v; want %q", op, got, err, want)
		}
	}
	expect("pay shop rent 30 invoice-1", "refused: not enough money")
	expect("pay bank shop 100", "paid")
	expect("pay shop rent 30 invoice-1", "refused: not enough money")
	expect("pay shop rent 31 invoice-1", "refused: the ID belongs to another payment")

	// Two nodes accept the payment but cannot order it until the others return.
	cluster.Stop(1)
	cluster.Stop(2)
	impatient := options
	impatient.Timeout = 3 * time.Second
	_, err := do(impatient, strings.Fields("pay shop rent 30"))
	if !client.Unknown(err) || !strings.Contains(err.Error(), "may still take effect") {
		t.Fatalf("without a quorum: %v", err)
	}
	_, retry, _ := strings.Cut(err.Error(), "this retry is safe: ledger do "+options.Dir)
	cluster.Restart(1, ledger{})
	cluster.Restart(2, ledger{})
	expect(retry, "paid")
	expect(retry, "paid")
	expect("balances", "bank -100\nrent 30\nshop 70")
}
