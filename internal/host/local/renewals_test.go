package local

import (
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/test/exectest"
	"github.com/tagma-db/tagma/machine"
)

// renewer takes operations that begin with "renew" for renewals. "renew slowly" is expensive.
type renewer struct{}

func (renewer) Renews(op []byte) bool { return strings.HasPrefix(string(op), "renew") }

func (renewer) Execute(rows machine.Rows, call machine.Call) []byte {
	if string(call.Op) == "renew slowly" {
		machine.Pay(rows, 2*costlyRenewal)
	}
	return nil
}

func TestOnlyCheapRequestsCountAsRenewals(t *testing.T) {
	l := govern(exectest.New(t, renewer{}))
	for _, ops := range [][]string{{}, {"put", "renew"}, {"renew", "put"}, {"renew" + strings.Repeat(" ", MaxRenewalBytes)}} {
		if l.Renews(l.Request(1, 1, ops...)) {
			t.Errorf("%.20q counts as a renewal", ops)
		}
	}
	plain := l.Request(1, 1, "renew", "renew")
	if l.Ask(plain); !l.Renews(plain) {
		t.Error("a plain renewal does not count")
	}
	if l.Ask(l.Request(1, 2, "renew slowly")); l.Renews(plain) {
		t.Error("the renewals of a key still count after an expensive one")
	}
	l.Wall += costlyMillis
	if l.Batch(); !l.Renews(plain) {
		t.Error("they never count again")
	}
}

func TestSharedSignatureKeepsARenewalShort(t *testing.T) {
	l := govern(exectest.New(t, renewer{}))
	room := MaxRenewalBytes - len(l.Request(1, 1, "renew").Frame().Raw())
	q := l.Request(1, 1, "renew"+strings.Repeat(" ", room))
	wire.SignTogether([]*wire.Frame{q.Frame(), l.Request(2, 1, "put").Frame()}, l.Client.Sign)
	if !l.Renews(q) {
		t.Error("the longest renewal does not count once it shares its signature")
	}
}
