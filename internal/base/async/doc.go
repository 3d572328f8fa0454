// Package async has the loops that goroutines share: a sleep that a context can end, attempts
// with back-off, and calls in parallel. The pure packages count ticks with package flow instead.
package async
