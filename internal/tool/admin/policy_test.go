package admin

import "testing"

func TestOneMemberCannotConfirmAPolicy(t *testing.T) {
	for want, claims := range map[uint64][]uint64{0: {9}, 3: {9, 3}, 4: {3, 9, 4, 2}} {
		if got := confirmedPolicy(claims, 2); got != want {
			t.Errorf("claims %v confirm policy %d, want %d", claims, got, want)
		}
	}
}
