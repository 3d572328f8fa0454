package client

import (
	"strconv"
	"testing"
)

func TestSlowKeyspacesAreBounded(t *testing.T) {
	var s slowKeyspaces
	for i := range 2 * maxSlowKeyspaces {
		name := strconv.Itoa(i)
		s.add(name)
		s.add(name)
		if want := i%maxSlowKeyspaces + 1; !s.has(name) || len(s.names) != want {
			t.Fatalf("after keyspace %d, the set has %d names, want %d with that one", i, len(s.names), want)
		}
	}
}
