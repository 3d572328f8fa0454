package model

import (
	"cmp"
	"errors"
	"testing"
)

func TestJobsAreJudged(t *testing.T) {
	events := func(q *Jobs, states ...string) (err error) {
		for _, state := range states {
			err = cmp.Or(err, q.Observe(q.Position()+1, 1, state))
		}
		return err
	}
	restored := func(q *Jobs, taken Span, payloads map[uint64]string, token uint64) error {
		_, err := q.JudgeRestored(taken, payloads, token)
		return err
	}
	done := func(q *Jobs) error { return cmp.Or(q.Finish(1)(), events(q, jobWaiting, jobClaimed, jobFinished)) }
	for name, x := range map[string]struct {
		then func(*Jobs) error // after job 1 was put and claimed with token 5
		want Rule
	}{
		"right":               {func(q *Jobs) error { return cmp.Or(done(q), q.Audit(1)) }, 0},
		"a right backup":      {func(q *Jobs) error { return restored(q, Since(Now()), map[uint64]string{1: "a"}, 6) }, 0},
		"put twice":           {func(q *Jobs) error { return q.Put(2, "a") }, Outcomes},
		"a token falls":       {func(q *Jobs) error { return q.Claim()(1, 4, "a") }, Outcomes},
		"finished twice":      {func(q *Jobs) error { return cmp.Or(done(q), q.Finish(1)()) }, Durability},
		"claimed when done":   {func(q *Jobs) error { return cmp.Or(done(q), q.Claim()(1, 6, "a")) }, Durability},
		"lost":                {func(q *Jobs) error { return q.Audit(0) }, Durability},
		"a wrong count":       {func(q *Jobs) error { return cmp.Or(done(q), q.Audit(2)) }, Durability},
		"one event missed":    {func(q *Jobs) error { return events(q, jobWaiting, jobFinished) }, Watches},
		"two events missed":   {func(q *Jobs) error { return cmp.Or(q.Claim()(1, 6, "a"), done(q), q.Audit(1)) }, Watches},
		"an event repeats":    {func(q *Jobs) error { return cmp.Or(events(q, jobWaiting), q.Observe(1, 2, jobWaiting)) }, Watches},
		"a backup lacks it":   {func(q *Jobs) error { return restored(q, Since(Now()), nil, 0) }, Durability},
		"a backup repeats it": {func(q *Jobs) error { return cmp.Or(done(q), restored(q, Since(Now()), map[uint64]string{1: "a"}, 6)) }, Durability},
		"a token returns":     {func(q *Jobs) error { return restored(q, Since(Now()), map[uint64]string{1: "a"}, 5) }, Outcomes},
	} {
		q := new(Jobs)
		err := cmp.Or(q.Put(1, "a"), q.Claim()(1, 5, "a"), x.then(q))
		if v, _ := errors.AsType[*Violation](err); (err == nil) != (x.want == 0) || err != nil && (v == nil || v.Rule != x.want) {
			t.Errorf("%s: %v, want rule %d", name, err, x.want)
		}
	}
}
