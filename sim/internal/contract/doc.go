// Package contract checks a user's state machine against the documentation of package machine,
// and names what is wrong with it. It is the part of sim.Check that knows nothing of PBFT.
//
// Two replicas that differ show that a machine is wrong, but not why, and most optional methods
// never run in a single group. A run therefore has these parts:
//
//  1. Each simulated node runs the machine inside a [Replica], which adds a clock that skips
//     ahead and the machine version in force.
//  2. The first correct replica to reach an operation or a timer gives it to the [Reference],
//     which runs it on rows in memory, calls the optional methods, and checks their contracts.
//     It makes every call twice: the second time on another instance, of the previous release
//     if there is one.
//  3. Every correct replica must have the reference's outcome: the same result and the same writes.
//  4. After the group's run the reference takes more operations alone. It then repeats all calls
//     while the computer's clock shows another year.
//  5. If two outcomes differ, the reference repeats that one call and varies one thing at a time.
//
// For example, a machine stores time.Now().Unix(). All replicas agree, because the run takes a few
// milliseconds, but step 4 writes another value. In step 5 the call has one outcome for as long as
// the clock stands still, which rules out map order, and another when the clock moves.
//
// A fault ends the run with a panic that holds a [*Fault], because the host that calls a machine
// has no way to return an error. [Catch] recovers it.
package contract
