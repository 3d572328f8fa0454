// Package flow sizes windows and timers by what a path delivers, and has the rules for rate
// limits ([Bucket]), retries ([Backoff]) and load shedding ([NextInTime]). It is pure: callers
// give it sizes in bytes and times in ticks of 10 ms. The three rules take any unit of time.
//
// A fixed window is too small for a distant link and floods a slow one, and a fixed timer
// repeats what is still on its way. Both then make an overloaded path slower still.
//
// The aim is that overload waits at its source, instead of being sent again:
//
//   - A [Window] bounds a session's requests and long results, a client's verified reads, and each source of a state
//     transfer or a backup. Operations beyond it stay unsent, and fail definitely at their deadline.
//   - A [Timer] times the fetches of state and of a move's pages, and [Inflow] keeps anything from being asked for
//     again while its bytes keep coming.
//   - [Pace] avoids a source of results, proofs, state or pages that is far slower than f+1 others.
//   - A [WritePacer] admits requests at the rate at which a replica saves its checkpoints.
//   - [Copies] holds a node's background copies to the setting copy-rate, and to a share of its time while it serves
//     clients. A node that fetches meanwhile spends at most half of its time on verifying the answers.
//
// Package admission lists the limits of the other packages.
package flow
