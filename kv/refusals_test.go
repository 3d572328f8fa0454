package kv_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/changes"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// guarded.do also requires that a refused operation writes nothing.
func TestInvalidAdministrationIsRefused(t *testing.T) {
	g := newGuarded(t)
	permit := func(i kv.Interval) kv.Op {
		return kv.Access{Do: kv.RoleGrant, Role: "r", Permission: kv.Permission{Interval: i, Read: true}}
	}
	bound := strings.Repeat("z", kv.MaxKey+1)
	g.protocol = protocol.Newest
	for name, x := range map[string]struct {
		op   kv.Op
		want kv.Code
	}{
		"a key for which anybody can sign":    {kv.Access{Do: kv.UserKey, User: "reader", Secret: kv.Secret{Key: auth.PublicKey{1}}}, kv.CodeMalformed},
		"a permission with the longest bound": {permit(interval("a", bound)), kv.CodeOK},
		"a permission with a longer end":      {permit(interval("a", bound+"z")), kv.CodeKeyTooLarge},
		"a permission with a longer key":      {permit(interval(bound+"z", "")), kv.CodeKeyTooLarge},
	} {
		if got := g.do("root", x.op).Code; got != x.want {
			t.Errorf("%s: got %v, want %v", name, got, x.want)
		}
	}
}

func TestDropNeedsRowsThatCanDeleteAKeyspace(t *testing.T) {
	g := &guarded{T: t, rows: &memRows{}, protocol: protocol.Newest}
	g.must("", kv.Put{Key: []byte("a")})
	if r := g.do("", kv.Drop{Lock: true}); r.Code != kv.CodeMalformed {
		t.Errorf("got %v", r.Code)
	}
}

func TestResultLargerThanAReplyIsMalformed(t *testing.T) {
	pair := kv.KV{Key: []byte("a"), Value: make([]byte, 1<<20), Create: 1, Mod: 1, Version: 1}
	for pairs, want := range map[int]error{3: nil, 4: wire.ErrMalformed} {
		raw := kv.Result{Reply: kv.RangeReply{KVs: slices.Repeat([]kv.KV{pair}, pairs)}}.Encode()
		if _, err := kv.DecodeResult(raw); !errors.Is(err, want) {
			t.Errorf("%d MiB: got %v, want %v", pairs, err, want)
		}
	}
}

// A client would panic when it compares shards with a reach that has more bits than a hash.
func TestLeaseReachesNoDeeperThanAShard(t *testing.T) {
	for depth, want := range map[uint8]error{0: nil, 64: nil, 65: wire.ErrMalformed, 255: wire.ErrMalformed} {
		raw := kv.Result{Reply: kv.TableLeaseReply{Depth: depth}}.Encode()
		if _, err := kv.DecodeResult(raw); !errors.Is(err, want) {
			t.Errorf("depth %d: got %v, want %v", depth, err, want)
		}
	}
}

// A subscription is authorized as a read of changes. The right to do anything else must not stand in for that.
func TestSubscriptionNeedsAReadOfChanges(t *testing.T) {
	rows, read := newestRows{&memRows{}}, kv.Changes{From: kv.Position{Revision: 1}}.Encode()
	for name, x := range map[string]struct {
		op   []byte
		want kv.Code
	}{
		"a read of changes": {read, kv.CodeOK},
		"a truncated one":   {read[:len(read)-1], kv.CodeMalformed},
		"a range":           {kv.Range{Interval: interval("a", "")}.Encode(), kv.CodeMalformed},
		"an empty key":      {kv.Put{}.Encode(), kv.CodeEmptyKey},
		"their writers":     {kv.Changes{From: kv.Position{Revision: 1}, Writers: true}.Encode(), kv.CodeMalformed},
	} {
		call := machine.Call{Protocol: protocol.Newest, Op: x.op}
		grant, raw, ok := kv.Machine{}.ChangeSource().Authorize(rows, call, []changes.Span{changes.SpanOf([]byte("a"), nil)}, false)
		if r, err := kv.DecodeResult(raw); err != nil || r.Code != x.want || ok != (x.want == kv.CodeOK) || ok != (len(grant.Spans) > 0) {
			t.Errorf("%s: got %v, %v, and a grant of %v", name, r.Code, err, grant.Spans)
		}
	}
}

func TestOnlyReadsAreProven(t *testing.T) {
	read := kv.Range{Interval: interval("a", "")}.Encode()
	for name, op := range map[string][]byte{"a truncated range": read[:len(read)-1], "a put": kv.Put{Key: []byte("a")}.Encode()} {
		raw, ok := kv.Machine{}.MayProve(newestRows{&memRows{}}, machine.Call{Protocol: protocol.Newest, Op: op})
		if r, err := kv.DecodeResult(raw); ok || err != nil || r.Code != kv.CodeMalformed {
			t.Errorf("%s: got %t, %v, %v", name, ok, r.Code, err)
		}
	}
}
