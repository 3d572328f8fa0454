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
//
// # What each interface must do
//
// A group under faults completes only a few dozen operations, which is why the reference takes 100 more alone.
// sim.CheckWith requires the following:
//
//   - No machine panics, returns service.ErrFailed, writes during a scan, adds an existing row, changes Call.Op or a
//     slice of the rows, or returns a result that aliases them.
//   - A Reader's Read does not write, its ok does not depend on the rows, and its result is that of Execute but for the
//     version. Version never falls, and rises when one of the last 8 reads changes.
//   - Each Expire of a Timed machine changes a row until Due has advanced, which may take 1,000 calls and two more for
//     each row.
//   - If a Saver's Grows is false, the rows grow by at most 256 bytes plus twice what the operation has read, and not
//     by over 64 bytes in each of 16 repetitions. If Tells is false, the result is at most 1 KiB longer than the
//     operation.
//   - The version of a Tombstoner, Restorer or Bumper rises as documented, on a copy of the rows after every 32nd step.
//   - A Publisher's Version is that of the event log, and MayFollow does not write. Two releases agree on the log, and
//     on MayFollow for the topics of the last 64 events.
//   - MayProve, IsLogin, Shard and Children do not write, and ResetAccess does not lower the version.
//
// sim.Check allows a result that aliases, a write during a scan, and a slice from Get that is kept or edited, because
// they do not harm a running cluster. No check splits a keyspace or varies Call.Limits. The cluster simulation covers
// the real commands that enable a version, moves, and followers of events.
//
// sim.TestCheckNamesPlantedFaults and sim.TestCheckNamesFaultsOfAService plant each kind of fault.
package contract
