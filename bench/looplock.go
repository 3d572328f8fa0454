package main

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/google/pprof/profile"
)

const (
	// loopLockHolder is the function within which a node works under its loop lock.
	loopLockHolder = "/node.(*Node).take"
	// telltaleSamples are so many that a busy node must have some of them under the lock.
	telltaleSamples = 1000
)

// loopLockShare counts the samples of the nodes' CPU profiles.
type loopLockShare struct{ locked, all int64 }

// share is the part of the nodes' CPU time that they spend under the loop lock, or NaN without profiles.
func (s *loopLockShare) share() float64 {
	if s.all == 0 {
		return math.NaN()
	}
	return float64(s.locked) / float64(s.all)
}

// measure profiles the Tagma nodes of a system, if it has any.
func (s *loopLockShare) measure(ctx context.Context, o options, of *system, duration time.Duration, name string) error {
	profiles, err := of.profile(ctx, o, duration, name)
	if err != nil {
		return err
	}
	for _, data := range profiles {
		p, err := profile.ParseData(data)
		if err != nil {
			return err
		}
		for _, sample := range p.Sample {
			s.all += sample.Value[0]
			if slices.ContainsFunc(sample.Location, holdsLoopLock) {
				s.locked += sample.Value[0]
			}
		}
	}
	if s.locked == 0 && s.all >= telltaleSamples {
		return fmt.Errorf("no profile has the function %s; set loopLockHolder to its new name", loopLockHolder)
	}
	return nil
}

func holdsLoopLock(frame *profile.Location) bool {
	return slices.ContainsFunc(frame.Line, func(line profile.Line) bool { return strings.HasSuffix(line.Function.Name, loopLockHolder) })
}
