// Package recovercmd is `tagma recover`, `tagma recover quorum` and `tagma migrate`: their flags, their plans
// and their text. A program with its own machine has the same commands,
// through package servicecli. `tagma restore` shares the flags that describe a new cluster.
//
// It declares no node destroyed, and accepts no loss, unless the operator has said so.
//
// The repair of a group has these premises and limits:
//
//   - The old group must be unable to serve again. Its survivors' fences and --destroyed must together cover n − q + f + 1
//     members, such as 3 of 4, 4 of 6 or 5 of 7. The rest are then too few for a quorum, even with the help of lying survivors.
//   - A node that only this host cannot reach is not lost. The other nodes are asked to try for 5 s, for which f+1 members
//     of group 0 must answer. A node of no group is not checked in this way.
//   - The new members follow the planner's rules as far as the running nodes allow, and survivors come first. If too few nodes
//     are left, destroyed ones stay members, up to the number that the group can serve without, until they are replaced.
//   - A new member holds the survivors' logs in memory, and refuses one above 160 MiB or an eighth of its --memory, whichever is more.
//   - A survivor counts as stalling once f+1 new members have waited 10 s for it. One that --without has left out stays
//     out when a later command names no nodes.
package recovercmd
