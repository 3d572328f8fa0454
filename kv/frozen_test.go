package kv_test

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"hash"
	"testing"

	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// tracedRows hashes every call, and every row that a scan passes.
type tracedRows struct {
	versioned
	trace hash.Hash
}

func (r *tracedRows) note(call string, a, b []byte) {
	r.trace.Write(fmt.Appendf(nil, "%s %d %d %s%s", call, len(a), len(b), a, b))
}

func (r *tracedRows) Pay(rows int) { r.note(fmt.Sprint("pay ", rows), nil, nil) }

func (r *tracedRows) Get(key []byte) ([]byte, bool) {
	r.note("get", key, nil)
	return r.versioned.Get(key)
}

func (r *tracedRows) First(prefix []byte, rest int) (key, value []byte, ok bool) {
	r.note(fmt.Sprint("first ", rest), prefix, nil)
	return r.versioned.First(prefix, rest)
}

func (r *tracedRows) Scan(lo, hi []byte, yield func(key, value []byte) bool) {
	r.note("scan", lo, hi)
	r.versioned.Scan(lo, hi, func(key, value []byte) bool {
		r.note("pass", key, nil)
		return yield(key, value)
	})
}

func (r *tracedRows) Set(key, value []byte) {
	r.note("set", key, value)
	r.versioned.Set(key, value)
}

func (r *tracedRows) Add(key, value []byte) {
	r.note("add", key, value)
	r.versioned.Add(key, value)
}

func (r *tracedRows) Delete(key []byte) {
	r.note("delete", key, nil)
	r.versioned.Delete(key)
}

// Each call of the rows has a cost, which decides where a batch ends. So a frozen protocol
// version must keep its calls as well as its results. The digests are those of release 357cff8.
func TestFrozenProtocolsKeepTheirCalls(t *testing.T) {
	for protocol, want := range map[int]string{1: "a48b46d27238238c", 2: "6c120a62dc43c329"} {
		r := &tracedRows{versioned{protocol: protocol}, sha256.New()}
		do := func(op kv.Op) int64 {
			result := kv.Machine{}.Execute(r, machine.Call{Op: op.Encode(), Time: 1, Protocol: protocol})
			r.note("result", result, nil)
			decoded, err := kv.DecodeResult(result)
			if err != nil || decoded.Code != kv.CodeOK {
				t.Fatalf("protocol %d: %T: %v, %v", protocol, op, decoded.Code, err)
			}
			return decoded.Revision
		}
		put := func(i int) int64 {
			return do(kv.Put{Key: fmt.Appendf(nil, "\x00%d", i%7), Value: bytes.Repeat([]byte{byte(i)}, 510+i%5), PrevKV: i%2 == 0})
		}
		do(kv.Grant{ID: 1, TTL: 60})
		for i := range 100 { // more than one step of a delete
			do(kv.Put{Key: longKeys{}.key(i), Lease: 1})
		}
		for i := range 2500 {
			put(i)
		}
		floor := put(0)
		do(kv.Compact{Revision: floor})
		for i := range 100 {
			put(i)
		}
		do(kv.DeleteRange{Interval: kv.Prefix([]byte{0}), PrevKV: true})
		last := do(kv.Revoke{ID: 1})
		for (kv.Machine{}).Due(r) == 1 {
			kv.Machine{}.Expire(r, 1)
		}
		do(kv.Changes{From: kv.Position{Revision: floor}, To: last, PrevKV: true})
		if got := fmt.Sprintf("%.8x", r.trace.Sum(nil)); got != want {
			t.Errorf("protocol %d: the calls have the digest %s, want %s", protocol, got, want)
		}
	}
}
