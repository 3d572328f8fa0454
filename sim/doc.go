// Package sim tests replicated state machines by deterministic simulation. It runs
// the nodes of one group in one goroutine, in virtual time, while injecting crashes,
// power failures, network partitions, Byzantine replicas and a hostile client.
//
// It is one of the packages for users, which ARCHITECTURE.md lists.
//
// Call [Check] from a test to verify that your own state machine is deterministic and
// keeps the contracts of package machine. [CheckWith] also takes an invariant, and tests
// an upgrade from the machine's previous release.
//
// Call [Run] to simulate the key-value store from a seed, as the
// command tagma sim does; [Options] restricts the cluster size and the faults.
// The cluster runs the newest protocol version, unless Options.Protocol names the previous one.
//
// # Reproducing a failure
//
// The same seed and options produce the same events on every computer. Each random
// decision is a small integer drawn from a [Chooser], where 0 is the most benign
// choice. Each link, disk, client and fault has its own Chooser, so removing one
// leaves the choices of the others unchanged. Set Options.Record to keep the
// choices, replay them with a [Script], and minimize a failing one with [Shrink].
//
// # What is simulated
//
// The network, disks and clocks are simulated. The protocol core, host, WAL, state
// machine and client protocol are production code. So is the
// node's control plane, with its directory and planner. The "codec" tier also uses real
// signatures and storage and decodes every message; the faster "model" tier does
// not. TLS, the gateway and goroutine scheduling are outside the simulation.
//
// # What a seed draws
//
// The seed determines the group's size and parameters, the faults and the Byzantine behaviour. Some faults wait for a
// critical vote. Most runs have a hostile client with valid keys, and some have one of these:
//
//   - Limits on bandwidth, CPU and disk speed.
//   - Single links that are cut, in one direction or in both.
//   - Unscripted liars, which overhear every link, change any field of any message, and sign the result.
//   - Selective liars, which drop, delay and change each kind of message by a pattern for each receiver.
//   - Clocks that jump and drift up to a minute apart, or hosts that pause for up to 30 s. The run fails if two correct
//     members still disagree on the time 15 s after the healing.
//   - Six or nine replicas that lose a zone, so that n−q are faulty while the clients must finish their work.
//   - Damage to the rows and trees of all replicas, which start from salvaged stores and must repair them.
//
// # What is checked
//
// The invariants are numbered in docs/internals/protocol. I1 to I8 are checked
// after every event, as far as they concern one group, and D1 and D3 whenever a
// vote is sent. Each run ends by healing all faults and checking I9 and I10. A
// violation named "access" is a read or a change of the directory without the right to it.
// I7 is also measured by walking each replica's memory, and I9 includes that a correct
// primary keeps its view while links are timely. Result.Marks counts the exceptions to these two checks.
//
// Sources: TigerBeetle's VOPR (options drawn from the seed; faults, then a liveness
// check); Bano et al., "Twins", 2020 (Byzantine behaviour without attack code);
// Winter et al., "ByzzFuzz", OOPSLA'23 (small-scope mutations).
package sim
