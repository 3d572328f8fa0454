package host

import "fmt"

// background runs jobs on the driver's worker goroutine, in order, and their
// continuations on the consensus loop.
type background struct {
	start   func(work func()) // nil runs each job at once
	pending []func()          // continuations of unfinished jobs, oldest first
	err     error             // the first failure; the driver ends the process
}

func (b *background) run(work, done func()) {
	b.pending = append(b.pending, done)
	if b.start != nil {
		b.start(work)
		return
	}
	work()
	b.finish()
}

// finish runs the continuation of the oldest job.
func (b *background) finish() {
	done := b.pending[0]
	b.pending = b.pending[1:]
	done()
}

// fail records err, unless it is nil or not the first.
func (b *background) fail(err error) {
	if b.err == nil && err != nil {
		b.err = fmt.Errorf("replicated state: %w", err)
	}
}
