package session

import "testing"

func TestAnOrderedReadIsNeverAskedAgain(t *testing.T) {
	for _, state := range []readState{readToOrder, readHeldBackToOrder, readOrdered} {
		func() {
			defer func() {
				if recover() == nil {
					t.Errorf("a read in state %d may be asked", state)
				}
			}()
			(&reading{state: state}).enter(readAsked)
		}()
	}
}
