// Package restore loads one keyspace or table of a backup into a running cluster. Package node
// exports it. A whole backup becomes a new cluster through package recovery instead.
//
// A restore destroys the data of its target, so the operators must approve it. The rows do not fit
// into one request, the operator who sends them must not be able to change them, and the command
// may be interrupted at any time. [Run] therefore takes these steps:
//
//  1. It verifies the backup, and cuts the rows into pages (prepare.go, plan.go). The pages of all
//     keyspaces are the plan, and one digest, the plan's root, covers them all.
//  2. It checks the target: whether it has data, whether the nodes have the disk space, whether any key
//     would change, and which users and roles it gets (target.go, presentaccess.go). Nothing has changed yet.
//  3. It has the operators approve the root (approval.go).
//  4. It uploads the pages (upload.go), and the groups check each against the root. The groups
//     also store the progress, so a repeated command continues where the last one stopped.
//  5. It waits for group 0 to switch to the new rows. Until then the target keeps serving.
//
// stagedDriver (staged.go) leads from step 2 on. Before step 1, Run waits for a restore that is past its upload.
//
// The target is the keyspace or table that is replaced. A table consists of several keyspaces: its shards,
// and its home, which lists them. The home is always the first keyspace of a plan.
//
// For example, `tagma restore monday --keyspace shop` on a new cluster plans the rows of "shop" in the
// backup "monday", finds that "shop" has other data, and stops to ask for --yes.
// With --yes, it approves the same plan with the operator's key, uploads it, and waits for the switch.
//
// A restore that would change no key, user or role does nothing. If the present data cannot be downloaded, everything counts
// as different, and the restore goes on only if no users are at stake.
// A target that an unfinished directory.RestoreKeyspaces has hidden has lost its users, so it needs --restore-access.
// A restored table is also entered in its keyspace's list of tables, so that list needs no restore of its own.
// A DynamoDB table loses its TTL (dynamodb.go), also when package recovery restores it (offline.go).
// With an operator's key in an SSH agent, a restore causes two prompts, to connect and to approve, and a temporary key uploads.
//
// docs/internals/protocol/restores.md describes what the cluster does during a staged restore.
package restore
