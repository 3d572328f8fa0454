// Package tenure checks that a correct primary keeps its view while links are timely, whatever
// faulty backups and clients do [I9].
//
// A view counts as settled once every correct replica has voted for one slot that was proposed
// after the last disturbance, and each earlier slot of the view is committed or has those votes too.
// None of them then lags, abstains or is in another view, so none may leave. One is enough for
// a violation, because f liars can join it.
package tenure
