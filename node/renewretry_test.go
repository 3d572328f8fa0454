package node

import (
	"testing"
	"time"
)

func TestPostponedKeyRotationBacksOff(t *testing.T) {
	for period, pauses := range map[time.Duration][]int{
		168 * time.Hour: {5, 10, 20, 40, 80, 160, 300, 300},
		8 * time.Minute: {5, 10, 20, 30, 30},
		time.Second:     {5, 5},
	} {
		var pause time.Duration
		for _, seconds := range pauses {
			pause = renewRetry(pause, period)
			if pause != time.Duration(seconds)*time.Second {
				t.Errorf("with a period of %v the pause is %v, want %d s", period, pause, seconds)
			}
		}
	}
}
