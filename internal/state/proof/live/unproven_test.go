package live

import (
	"errors"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/state/proof"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
)

func TestUnprovenRefusals(t *testing.T) {
	c := newCluster(t, 4, nil)
	app := c.open()
	c.put(app, "k", "v")
	for _, x := range []struct {
		code     kv.Code
		nodes    int
		believed bool
	}{{kv.CodeDenied, 1, false}, {kv.CodeDenied, 2, true}, {kv.CodeCompacted, 4, false}} {
		c.behave(func(id int, p *control.Proof) bool {
			if *p = (control.Proof{Status: control.ProofTooLarge}); id < x.nodes {
				*p = control.Proof{Status: control.ProofRefused, Body: kv.Result{Code: x.code}.Encode()}
			}
			return true
		})
		var v client.Verification
		var err error
		testcluster.Until(c.t, "all replicas have answered", func() bool {
			_, _, v, err = app.GetVerified(c.ctx, []byte("k"), proofOnly)
			return len(v.Skipped) == 4
		})
		if !errors.Is(err, client.ErrNoProof) || errors.Is(err, x.code) != x.believed {
			t.Errorf("%+v: %v", x, err)
		}
	}
}

func TestReceiptWithUnprovenPartsIsInvalid(t *testing.T) {
	g, _, withProof, raw := saved(t)
	for name, change := range map[string]func(*proof.Receipt){
		"page":      func(r *proof.Receipt) { r.Pages = slices.Repeat(r.Pages, 2) },
		"principal": func(r *proof.Receipt) { r.Query.Principal[0]++ },
		"limits":    func(r *proof.Receipt) { r.Query.Limits.TxnOps++ },
		"delegate":  func(r *proof.Receipt) { r.Query.Delegate = true },
	} {
		var r proof.Receipt
		check(t, codec.Decode(raw, &r))
		change(&r)
		if _, err := client.VerifyReceipt(g, []byte(withProof(codec.Encode(&r))), nil); !errors.Is(err, client.ErrInvalidReceipt) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
