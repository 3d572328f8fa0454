package flow

import (
	"math"
	"testing"
)

func TestBackoffDoublesWithinItsBounds(t *testing.T) {
	for last := range int64(20) {
		for least := range int64(20) {
			for most := range int64(20) {
				if got, want := Backoff(last, least, most), min(max(2*last, least), most); got != want {
					t.Fatalf("Backoff(%d, %d, %d) = %d, want %d", last, least, most, got, want)
				}
			}
		}
	}
	if got := Backoff[int64](1<<62, 1, math.MaxInt64); got != math.MaxInt64 {
		t.Errorf("the pause overflows to %d", got)
	}
}
