package async

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestAttemptsBackOffUntilTheContextEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
		defer cancel()
		var at []int
		began := time.Now()
		for n := range Attempts(ctx, time.Second, 5*time.Second) {
			at = append(at[:n], int(time.Since(began).Seconds()))
		}
		if want := []int{0, 1, 3, 7, 12}; !slices.Equal(at, want) || time.Since(began) != 15*time.Second {
			t.Errorf("attempts at %v s and the end after %v, want %v and 15s", at, time.Since(began), want)
		}
		if rounds := slices.Collect(Attempts(ctx, 0, 0)); len(rounds) != 1 || Sleep(ctx, 0) {
			t.Errorf("an ended context allows the rounds %v, or a sleep", rounds)
		}
	})
}

func TestEachStartsNoCallAfterAFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		failure := errors.New("failure")
		var ended atomic.Int32
		err := Each(100, 3, func(i int) error {
			defer ended.Add(1)
			if Sleep(t.Context(), time.Duration(1+i)*time.Second); i == 0 {
				return failure
			}
			return errors.New("a later failure")
		})
		if !errors.Is(err, failure) || ended.Load() != 3 {
			t.Errorf("%d calls have ended, with %v", ended.Load(), err)
		}
		ended.Store(0)
		err = Each(100, 2, func(i int) error {
			if ended.Add(1); i == 0 {
				return failure
			}
			Sleep(t.Context(), time.Second)
			return nil
		})
		if !errors.Is(err, failure) || ended.Load() > 2 {
			t.Errorf("%d calls have run, with %v", ended.Load(), err)
		}
	})
}

func TestMapKeepsTheOrderAndTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		got := Map([]int{5, 4, 3, 2, 1}, 2, func(n int) int {
			Sleep(t.Context(), time.Second)
			return -n
		})
		if !slices.Equal(got, []int{-5, -4, -3, -2, -1}) || time.Since(began) != 3*time.Second {
			t.Errorf("got %v after %v", got, time.Since(began))
		}
	})
}
