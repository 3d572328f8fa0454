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
// Probes, surveys, evidence, versions and the functions for genesis and key files serve
// tools that operate a cluster.
//
// A few more packages are for users: node embeds a server, and gateway serves etcd's API.
// With service and the packages below it, or with machine and recovercli, you write a
// replicated service of your own, and sim tests it. The other packages are building blocks.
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
// linger of at most 25 ms. A single caller is delayed only right after a burst of
// concurrent calls. An operation ends at its context's deadline or, if there is none,
// after [Options].Timeout.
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
// [Client.GetVerified] reads from one replica with a proof, and may be stale.
// A [Table] spreads one dataset over all groups, and splits its shards as it grows.
//
// # Transactions across shards
//
// [Table.Txn] is atomic whatever the routes of its keys, and [Client.Transact] combines
// keyspaces and tables. [Table.Update] retries a read-modify-write until it commits without
// interference, and [Table.Snapshot] reads all shards as of one moment. Across shards they need
// protocol version 3. The replicas finish or abort a transaction whose client stops.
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
