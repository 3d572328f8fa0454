// Package service is for writing a replicated service with Go types, and for calling it. The service
// stays correct while up to f of a group's 3f+1 replicas are down or malicious.
// docs/guides/own-state-machine.md builds, runs and upgrades one.
//
// Declare the interface and the state as package-level values, which callers can import:
//
//	var Add = service.NewMethod[int64, int64]("add")
//	var sum = service.NewCounter("sum")
//
// Register the handlers on a [Service], and give that to servicecli.Main:
//
//	s := service.New("counter")
//	Add.Handle(s, func(tx *service.Tx, amount int64) (int64, error) { return sum.Add(tx, amount), nil })
//
// Call it through a [client.Client]:
//
//	total, err := Add.Call(ctx, c, 5)
//
// A [Method] writes, a [Query] reads, a [Topic] carries events to clients, and a [Timer] acts later.
// State is kept in a [Map], [Counter] or [Queue]. Each keyspace is a separate instance of the service.
// Names have 1 to 64 printable ASCII characters without spaces. A declaration panics if its name or its
// type is not allowed, so such a mistake stops the program at its start.
//
// # Handlers
//
// Every replica runs every handler, some more than once, and all must compute the same. So a handler
// uses only its arguments: no clock but [Tx.Now], no randomness, no I/O, no goroutines, no variables that
// outlive it, and nothing that depends on the order of a Go map. It blocks the replica, so its work must be bounded.
//
// An error or a panic discards the handler's writes, events and timers; see [Error]. A stack overflow,
// exhausted memory or an endless loop cannot be contained, and stops every replica.
//
// # Types
//
// Requests, results, stored values and events are made of booleans, integers, strings, [time.Time], slices,
// arrays, maps with string or integer keys, pointers, and structs whose fields are exported and not embedded.
// Floats, interfaces and recursive types are not allowed. The encoding is deterministic CBOR. It names a field
// by its json tag, or else by its Go name, and leaves it out if it is zero. Empty and nil slices or maps are
// the same, and times come back in UTC.
//
// # Versions
//
// While nodes are upgraded one at a time, two releases must compute the same results. So a release keeps the
// logic of the earlier versions, and its own applies once the operators run `upgrade --machine N`.
//
//   - Register a new or changed handler, rule or retention on the result of [Service.Since].
//   - For a small change within a handler, test [View.Version].
//   - Give a new field the tag `since:"N"`. Before version N, a request that sets it fails with
//     [ErrMalformed], and it is left out of stored values, results and events. Older values have it zero.
//     Add a large array to a request as a pointer or slice: until version N it takes memory that no limit
//     can count, because the earlier release must accept the same requests.
//   - Reading more or fewer entries is a change too, even if the results stay the same.
//   - Never remove or rename a field, or change its type.
//
// Check a new release against the previous one with sim.CheckWith. Until its version is enabled, a new
// method fails with [ErrUnknownMethod].
//
// # Rebuilding a copy
//
// A follower that gets a *client.EventsLostError reads the state with [Query.CallWithPosition], and follows
// from the next position. If the state needs several pages, it follows from the position after the first. Events
// that later pages already reflect then come again, so let each event carry the new state rather than a difference.
//
// # Limits
//
// A handler that breaks a limit is ended, and its caller gets [ErrTooLarge].
//
//	A key of a map or timer            1 KiB
//	A stored value                     1 MiB
//	An event                           256 KiB
//	A result of a method               64 KiB
//	A result of a query                1 MiB
//	A slice or map, other than bytes   65,536 elements
//	A request                          65,536 elements and fields in all, and about 16 MiB when decoded, without fields of later versions
//	The writes of one handler          16,384 rows, events and tokens, and 8 MiB
//
// A request may be as long as the cluster's max-request-bytes. One client key can have 16,384 callers in a
// keyspace. Each concurrent [Method.Call] is one, and counts until two minutes after its last write.
package service
