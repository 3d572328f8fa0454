package fdlimit

import "testing"

// listener keeps as many connections as its account allows.
type listener struct {
	*Account
	open int
}

func (l *listener) accept(n int) {
	l.open += n
	for !l.Use(l.open) {
		l.open--
	}
}

func listen(b *Budget, reserved int) *listener {
	l := new(listener)
	l.Account = b.Account(func() { l.accept(0) })
	l.Reserve(reserved)
	return l
}

func TestReservationsComeBeforeConnections(t *testing.T) {
	limit := 256
	b := NewBudget(func() int { return limit })
	first, second := listen(b, 10), listen(b, 10)
	expect := func(when string, wantFirst, wantSecond int) {
		t.Helper()
		if first.open != wantFirst || second.open != wantSecond {
			t.Fatalf("%s: %d and %d connections, want %d and %d", when, first.open, second.open, wantFirst, wantSecond)
		}
	}
	first.accept(1000)
	second.accept(1000)
	expect("at the limit", 166, 10)
	release := b.Hold(100)
	expect("after a store has opened", 66, 10)
	release()
	second.accept(1000)
	expect("after it has closed", 66, 110)
	b.Hold(200)
	expect("when reservations exceed the limit", 10, 10)
	if left := b.Unreserved(); left != -44 || len(b.borrowers) > 0 {
		t.Errorf("%d descriptors are unreserved, and %d accounts borrow", left, len(b.borrowers))
	}
	limit = 2048
	first.accept(1000)
	expect("after the limit was raised", 1010, 10)
}
