// Package client is the Go client of a Tagma cluster. It talks to every replica of a
// group and accepts only answers that enough of them agree on, so its results are
// correct while up to f of the group's 3f+1 replicas are down or malicious.
//
// # What you need
//
// Most programs use this package and [kv], and only these names of this one:
//
//   - [Open], [Options] and [Client.Close] to connect;
//   - [Client.Put], [Client.Get], [Client.Range], [Client.Delete] and [Client.Txn] for keys;
//   - [Client.Watch] for changes, and [Client.Grant] and [Client.Keep] for leases;
//   - [Client.Table] for a dataset that outgrows one group;
//   - [Client.Update], [Table.Update] and [Client.Transact] for atomic changes to any keys;
//   - [Error] and [Unknown] to handle failures.
//
// [ControlPlane] and [TableControl] serve Tagma's own servers and tools, and may change in any release.
//
// Package node embeds a server, and gateway serves etcd's API. With service and the packages
// below it, or with machine, you write a replicated service of your own, and sim tests it.
//
// # Connecting
//
// [Open] takes the directory that `tagma init` or `tagma demo` made, which holds
// the cluster's genesis.json and the client's private key:
//
//	c, err := client.Open(client.Options{Dir: "tagma-demo"})
//	if err != nil {
//		return err
//	}
//	defer c.Close()
//
// A [Client] works in one keyspace and reconnects by itself. Share it between
// goroutines: concurrent operations are batched into one signed request, with a
// linger of at most 25 ms, or 250 ms while the replicas are overloaded. A single caller is delayed only
// right after its own goroutines have made a burst of concurrent calls. An operation ends at its context's deadline or, if there is none,
// after [Options].Timeout. Calls of many steps, such as [Client.Pages] and [Client.Watch],
// apply that timeout to each step. It does not count the time that such a step waits behind other
// calls while those are being answered, or that the process waits for a CPU.
//
// The client finds the group that owns its keyspace and follows it when it moves.
// [Client.Keyspace] returns a client of another keyspace on the same connections.
// If too few replicas are reachable, any node can relay; see [Options].Coordinators.
//
// # The key-value store
//
// [Client.Put], [Client.Get], [Client.Range], [Client.Delete] and [Client.Txn]
// are linearizable and follow etcd's data model; package [kv] defines their
// arguments. [Client.Pages] reads a range of any size at one revision, and
// [Client.Watch] streams the changes of a key or prefix. [Client.Grant] creates
// a lease, [Client.Keep] keeps it alive, and [Client.Lock] holds a lock with it.
// Where access control is enabled, call [Client.Login] and then [Client.As].
//
// [Client.GetAll] and [Table.GetAll] read many single keys, with one read for each shard.
// [Client.GetStale] reads from the nearest f+1 replicas, within a bound on the age of the result.
// [Client.GetVerified] reads from one replica with a proof, and may be stale.
//
// The replicas push a watch only the events of its keys. [Client.FollowOf] watches many ranges as
// one stream. A watch that falls far behind, or cannot subscribe, reads its changes after every write
// instead. That is as correct but costs the cluster far more, and [Client.WatchStats] shows it.
//
// A verified read of a range takes pages of 64 KiB. If a page's proof would exceed 4 MiB, as it can beside
// two values of more than 2 MiB or just after a large compaction, the client reads that page by quorum, and
// can make no receipt. A receipt covers its whole range even with a limit, because it proves the number of
// keys. A refusal by the access rules has no proof: the client believes it from f+1 replicas, or from all
// that it can reach. A replica that is catching up serves no proofs, nor does a group before its first checkpoint.
// In a busy group, the first verified read in a minute may wait for a checkpoint, and does so for two seconds
// if the quorum has just been lost. An idle group signs no checkpoints, so there a MaxAge costs one ordinary read in each such period.
//
// A receipt from a fixed table, or from a shard that was read as a keyspace, does not show that the key belongs in that
// shard, and a read that finds nothing there gets none. `tagma table describe NAME --key KEY` names the right shard.
//
// # Tables
//
// A [Table] spreads one dataset over all groups, and splits its shards as it grows. Do not open
// a shard by the name of its keyspace, because that fails with kv.CodeSplit once it has split.
// A scan or watch across routes visits every shard, 64 at a time, as does a login or a change of users.
//
// Leases, locks and verified reads go through [Table.Route]. A lock's keys begin with its name and a slash,
// so locks need a table with a route separator. A lease lives in the shard of its route. A key of another
// route fails with kv.CodeLeaseNotFound unless it happens to be in that shard. It then stays attached through
// splits, after which renewing and revoking the lease needs several groups, and is not atomic.
//
// With [kv.Range].NoCount, a page costs only its own keys. Reading the first keys of a range stays cheap
// however many have been deleted before them, except in verified reads and at past revisions, so a range can be a queue.
//
// # Transactions across shards
//
// [Table.Txn] is atomic whatever the routes of its keys, and [Client.Transact] combines
// keyspaces and tables. [Table.Update] retries a read-modify-write until it commits without
// interference, and [Table.Snapshot] reads all shards as of one moment.
// The replicas finish or abort a transaction whose client stops.
//
// Besides the limits of [Client.Transact], these apply across shards:
//
//   - A keyspace allows 1,024 such transactions at a time, of which 256 may be from one client key. In each
//     group, a key may have about 4,000 that span two keyspaces, and at least 16 that span 256. That number
//     falls when its clients abandon transactions. A transaction beyond these limits counts as a conflict.
//   - Each keyspace gets the names of all others. With names of 50 bytes and groups of four, a transaction
//     thus sends 3.5 MB more if it spans 100 keyspaces, and 23 MB if it spans 256.
//   - If a transaction uses a leased key, none of that lease's keys expires before it has committed or aborted.
//   - Two groups whose times differ by more than 3 s may refuse the transactions between them. So does a
//     group whose clocks were set ahead and then corrected, until they have reached its time again.
//
// # Your own state machine
//
// [Client.Do] has the replicas order an operation and execute it at most once.
// [Client.Read] skips the ordering for read-only operations of a machine.Reader, and
// [Client.AwaitVersion] waits until its keyspace has changed. For a machine.Publisher,
// [Client.ReadVersioned] also returns the version of a read, and [Client.Events] what has happened since.
//
// # Errors and retries
//
// An operation ends in one of three ways:
//
//   - It succeeds: f+1 replicas returned the same result, or a quorum did for an
//     unordered read or in tentative replies.
//   - It fails with an [Error], has had no effect and never will. Test for a
//     refusal by the store with errors.Is and a [kv.Code].
//   - Its outcome is [Unknown]: it was sent, but no result arrived. It may have
//     taken effect, or may still take effect, even after later reads and writes.
//
// A read therefore cannot show that a retry is safe. Make the operation
// idempotent instead: guard it with a comparison in a transaction, or give it an
// ID that your state machine remembers.
package client

// The files, by subject:
//
//   - Opening a client, and its errors: client.go, directory.go, aliases.go, error.go, grants.go, outcome.go, effect.go, backoff.go. Package
//     internal/conn routes and sends the requests.
//   - What the cluster supports: limits.go, versions.go.
//   - Keys and ranges: kv.go, complete.go, longrange.go, pages.go, keyorder.go, lightreads.go, stale.go, tombstones.go, space.go.
//     getall.go reads many keys in one call, and keyhistory.go the versions of one key.
//     streamguard.go keeps compactions from trimming a stream, and permanent.go asks whether history may be erased.
//   - Leases, locks and time: lease.go, lock.go, clock.go, times.go, moment.go.
//   - Watches and events: watch.go, follow.go, keyfeed.go, history.go, progress.go, events.go.
//   - Transactions: transact.go, update.go and turn.go have the API, and txn*.go the attempts and their queues.
//   - Tables: table*.go have the operations, and shard*.go the routing to shards. See also snapshot.go, walk.go and
//     watchcursor.go.
//   - Verified reads and receipts: verified.go, proof*.go, receipt*.go, trustanchor.go.
//   - Logins: login.go, tablelogin.go, credential.go, token.go, keyring.go, loginrenewal.go.
//   - Operating a cluster: controlplane.go, tablecontrol.go, membership.go, upgrade.go, survey.go, evidence.go.
