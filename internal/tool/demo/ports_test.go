package demo

import "testing"

func TestDemosDoNotSharePorts(t *testing.T) {
	var first, second portReservations
	defer first.release()
	defer second.release()
	addresses, err := first.freeAddresses(4)
	if err != nil || len(addresses) != 4 {
		t.Fatalf("got %v, %v", addresses, err)
	}
	for _, address := range addresses {
		if second.reserve(address) {
			t.Errorf("%s was reserved twice", address)
		}
	}
}
