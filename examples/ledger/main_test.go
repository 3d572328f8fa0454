package main

import (
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/node"
)

func TestRetriedPaymentIsMadeOnce(t *testing.T) {
	cluster := testcluster.New(ledger{})
	defer cluster.Close()
	expect := func(op, want string) {
		t.Helper()
		if got, err := do(cluster.Options, strings.Fields(op)); err != nil || got != want {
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
	impatient := cluster.Options
	impatient.Timeout = 3 * time.Second
	_, err := do(impatient, strings.Fields("pay shop rent 30"))
	if !client.Unknown(err) || !strings.Contains(err.Error(), "may still take effect") {
		t.Fatalf("without a quorum: %v", err)
	}
	_, retry, _ := strings.Cut(err.Error(), "this retry is safe: ledger do ")
	cluster.Start(1, node.Options{Machine: ledger{}})
	cluster.Start(2, node.Options{Machine: ledger{}})
	expect(retry, "paid")
	expect(retry, "paid")
	expect("balances", "bank -100\nrent 30\nshop 70")
}
