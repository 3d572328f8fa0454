package exec

import (
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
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
	l := newSolo(t, renewer{})
	for _, ops := range [][]string{{}, {"put", "renew"}, {"renew", "put"}, {"renew" + strings.Repeat(" ", MaxRenewalBytes)}} {
		if l.Renews(l.request(1, 1, ops...)) {
			t.Errorf("%.20q counts as a renewal", ops)
		}
	}
	plain := l.request(1, 1, "renew", "renew")
	if l.ask(plain); !l.Renews(plain) {
		t.Error("a plain renewal does not count")
	}
	if l.ask(l.request(1, 2, "renew slowly")); l.Renews(plain) {
		t.Error("the renewals of a key still count after an expensive one")
	}
	l.wall += costlyMillis
	if l.batch(); !l.Renews(plain) {
		t.Error("they never count again")
	}
}

func TestSharedSignatureKeepsARenewalShort(t *testing.T) {
	l := newSolo(t, renewer{})
	room := MaxRenewalBytes - len(l.request(1, 1, "renew").Frame().Raw())
	q := l.request(1, 1, "renew"+strings.Repeat(" ", room))
	wire.SignTogether([]*wire.Frame{q.Frame(), l.request(2, 1, "put").Frame()}, l.client.Sign)
	if !l.Renews(q) {
		t.Error("the longest renewal does not count once it shares its signature")
	}
}
