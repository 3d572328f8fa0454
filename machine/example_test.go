package machine_test

import (
	"bytes"
	"fmt"

	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/service/servicetest"
)

// registry assigns each name to the first client that claims it.
type registry struct{}

func (registry) Execute(rows machine.Rows, call machine.Call) []byte {
	name := call.Op
	if len(name) == 0 || len(name) > 64 {
		return []byte("invalid name")
	}
	if owner, ok := rows.Get(name); ok && !bytes.Equal(owner, call.Principal[:]) {
		return []byte("taken")
	}
	rows.Set(name, call.Principal[:])
	return []byte("registered")
}

// A machine can be unit-tested on in-memory rows, without a cluster.
func ExampleMachine() {
	rows := servicetest.NewRows()
	first, second := [32]byte{1}, [32]byte{2}
	for _, call := range []machine.Call{
		{Principal: first, Op: []byte("shop")},
		{Principal: second, Op: []byte("shop")},
		{Principal: second},
	} {
		fmt.Printf("%s\n", registry{}.Execute(rows, call))
	}
	// Output:
	// registered
	// taken
	// invalid name
}

// Scan visits a half-open range in key order. To scan a prefix, increment its
// last byte to get the upper bound.
func ExampleRows() {
	rows := servicetest.NewRows()
	rows.Set([]byte("order/2"), []byte("open"))
	rows.Set([]byte("order/1"), []byte("paid"))
	rows.Set([]byte("stock/1"), []byte("12"))
	rows.Scan([]byte("order/"), []byte("order0"), func(key, value []byte) bool {
		fmt.Printf("%s: %s\n", key, value)
		return true
	})
	// Output:
	// order/1: paid
	// order/2: open
}
