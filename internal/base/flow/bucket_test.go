package flow

import (
	"math"
	"slices"
	"testing"
)

func TestBucketAdmitsABurstAndThenItsRate(t *testing.T) {
	for cost, want := range map[int64][]uint64{
		6:  {0, 0, 1, 4, 7, 10},
		20: {0, 5}, // more than a full bucket holds
	} {
		var b Bucket
		var admitted []uint64
		for now := range uint64(12) {
			for b.Take(1000+now, Limit{Burst: 12, Rate: 2}, cost) {
				admitted = append(admitted, now)
			}
		}
		if !slices.Equal(admitted, want) {
			t.Errorf("work of cost %d passes at %v, want %v", cost, admitted, want)
		}
	}
}

func TestBucketCountsEachMomentOnce(t *testing.T) {
	var b Bucket
	b.Charge(101)
	for _, x := range []struct {
		now   uint64
		spent int64
	}{{10, 61}, {5, 61}, {10, 61}, {25, 1}, {25 + 1<<62, 0}, {math.MaxUint64, 0}} {
		if got := b.Refill(x.now, 4); got != x.spent {
			t.Errorf("at %d the bucket lacks %d tokens, want %d", x.now, got, x.spent)
		}
	}
}

func TestBucketBoundsDebtsAndRefunds(t *testing.T) {
	var b Bucket
	for now, want := range []int64{10, 19, 25, 25} {
		if got := b.Overdraw(uint64(now), 1, 10, 25); got != want {
			t.Errorf("at %d the bucket lacks %d tokens, want %d", now, got, want)
		}
	}
	for _, want := range []int64{5, 0} {
		b.Charge(-20)
		if got := b.Refill(3, 1); got != want {
			t.Errorf("after a refund the bucket lacks %d tokens, want %d", got, want)
		}
	}
}
