package model

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestLeaseLastsItsTTL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for age, valid := range map[time.Duration]bool{0: false, 9*time.Second - 1: false, 9 * time.Second: true} {
			if err := (Lease{10 * time.Second, time.Now().Add(-age)}).CheckEnded(); (err == nil) != valid {
				t.Errorf("an end after %v: %v", age, err)
			}
		}
	})
}
