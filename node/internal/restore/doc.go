// Package restore loads one keyspace or table of a backup into a running cluster. Package node
// exports it. A whole backup becomes a new cluster through package recovery instead.
//
// A restore destroys the data of its target, so the operators must approve it. The rows do not fit
// into one request, the operator who sends them must not be able to change them, and the command
// may be interrupted at any time. [Run] therefore takes these steps:
//
//  1. It verifies the backup, and cuts the rows into pages (prepare.go, plan.go). The pages of all
//     keyspaces are the plan, and one digest, the plan's root, covers them all.
//  2. It chooses one of two protocols (choose.go). That protocol's driver takes the remaining steps.
//  3. The driver checks the target: whether it has data, whether the nodes have the disk space, whether
//     any key would change, and which users and roles it gets (target.go, presentaccess.go). Nothing has changed yet.
//  4. The driver has the operators approve the root (approval.go).
//  5. The driver uploads the pages (upload.go), and the groups check each against the root. The groups
//     also store the progress, so a repeated command continues where the last one stopped.
//
// The protocols differ in when the target loses its data:
//
//   - A staged restore (staged*.go) stores the pages beside the target, which keeps serving until
//     group 0 switches to the new rows. Clusters use it from protocol version 4 on.
//   - A delete-first restore (deletefirst*.go) deletes the target, and then loads the pages into it.
//     It is for clusters at version 3, and for restores that were approved before an upgrade.
//
// The drivers share the steps in the other files, and no shared step asks which driver has called it.
// Neither calls the other, except that a staged restore deletes the file of users that a delete-first
// one has left. One staged step comes before all others: meetRunning (staged_steer.go) cancels a
// running restore for --cancel, or waits for one that is past its upload.
//
// The target is the keyspace or table that is replaced. A table consists of several keyspaces: its shards,
// and its home, which lists them. The home is always the first keyspace of a plan.
//
// For example, `tagma restore monday --keyspace shop` on a new cluster plans the rows of "shop" in the
// backup "monday", chooses the staged protocol, finds that "shop" has other data, and stops to ask for
// --yes. With --yes, it approves the same plan with the operator's key, uploads it, and waits for the switch.
//
// A restore that would change no key, user or role does nothing. If the present data cannot be downloaded, everything counts
// as different, and the restore goes on only if no users are at stake.
// A restored table is also entered in its keyspace's list of tables, so that list needs no restore of its own.
// A DynamoDB table loses its TTL (dynamodb.go), also when package recovery restores it (offline.go).
// With an operator's key in an SSH agent, a restore causes two prompts, to connect and to approve, and a temporary key uploads.
//
// docs/internals/protocol/restores.md describes what the cluster does during a staged restore.
package restore
