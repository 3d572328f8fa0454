// Package groupclock keeps the members of a group at the same time when their hosts' clocks differ.
//
// A backup votes only for a batch whose time is close to its own, so two wrong clocks among four
// would stop all writes. Moving each clock to the median would cure that, but a liar could then
// shift the median from one correct clock to another, and every second forward is taken from the
// leases. A [Clock] is therefore quick to go back and reluctant to go forward.
//
// A member's time is its host's clock plus a correction:
//
//  1. When the host's clock jumps, the correction cancels the jump. If f+1 others have moved on by
//     as much, the host was paused instead, and the member joins them.
//  2. A member that has cause polls the others for their times and their hosts' clocks.
//  3. It steps to the latest time that a quorum has reached. A quorum has voted for the time of each
//     lease, and two quorums share a correct member, so this takes nothing from a lease.
//  4. A silent or lying member can keep a slow one from seeing that quorum. So a member also follows
//     f+1 others that stay ahead although it has asked them to poll for some seconds. One of them is
//     correct, and would have come back if a quorum were working at the earlier time.
//  5. It announces each step in its readings, and polls once more before it takes it. Two members
//     therefore cannot trade places on each other's outdated readings.
//  6. After a step forward, it only announces a step back for some seconds. Otherwise f liars and one slow
//     member could fetch each other slow member back before the first has followed, and so on for ever.
//     Nobody follows a member that announces a step back, and the announcements of those that would
//     do not withdraw this one. So the delay takes nothing from a lease.
//  7. If the hosts' clocks have all left the group's time, that time follows them at a rate of 1%.
//     It steps to them if a quorum of them is more than [MaxSpread] away.
//
// For example, four members start 0, 0, 3 and 10 s ahead. Three have reached 0, and only two have
// reached 3, so the last two step back to 0. If one member then claims to be an hour ahead or
// behind, the third highest time is still 0.
//
// The package is pure, and sends nothing itself. All times are in milliseconds.
package groupclock
