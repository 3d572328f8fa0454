// Package flow sizes windows and timers by what a path delivers, and has the rules for rate
// limits ([Bucket]), retries ([Backoff]) and load shedding ([NextInTime]). It is pure: callers
// give it sizes in bytes and times in ticks of 10 ms. The three rules take any unit of time.
//
// A fixed window is too small for a distant link and floods a slow one, and a fixed timer
// repeats what is still on its way. Both then make an overloaded path slower still.
//
// Sources: docs/internals/flow-control.md.
package flow
