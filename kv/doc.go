// Package kv is the store's machine: one keyspace with etcd's semantics. Keys
// have versions, every writing operation makes one revision, reads may name a
// revision, transactions compare and then act, and compaction forgets history.
//
// It is one of the packages for users, which ARCHITECTURE.md lists.
// Applications need the arguments and replies of package client's calls: [Put], [Range],
// [DeleteRange], [Txn], [KV] and [Code]. [Key] and [Prefix] name the keys of an operation,
// and [Absent], [ModIs] and [ValueIs] make the conditions of a transaction.
//
// It is not a server and not a database: it knows no client, session, clock
// or disk. The host calls Machine.Execute with the rows of the keyspace and
// the bytes of one operation; clients and gateways use Op, DecodeOp, Result
// and DecodeResult. Every operation that comes in, alone or within a transaction, must pass
// the client key's grants (grants.go) and then the user's roles (judge in access.go).
//
// The one rule: what Execute returns and writes follows from the rows and the
// operation alone. Operations are hostile input: a malformed one yields a
// Code, never a panic, and an operation that fails writes nothing.
//
// What always holds of the rows of a keyspace:
//
//   - revisions begin at 1 for the empty store; an operation that changes
//     something adds exactly one, except across a recovery (gap.go); its changes are
//     numbered upwards from 0;
//   - every change since the compacted revision has one row under its key
//     (newest first) and one under its revision, so that one seek finds a
//     value as of any revision, and one scan all changes of a revision;
//     each records its writer (writer.go);
//     the rows of a large delete follow in later slots (pending.go), and it is counted in earlier ones (count.go);
//   - below the compacted revision only what is readable at that revision is
//     kept, once the sweep (compact.go) has come by.
//
// Departures from etcd, each deliberate: a negative revision to read at means
// the present one also inside a transaction; ties in a sort are in key order, where
// etcd leaves them open;
// an answer is cut at MaxPayload, and previous pairs beyond it are refused.
//
// Sources: etcd's server/etcdserver/txn and server/storage/mvcc (v3.7) for
// the semantics; docs/adr/0005-row-layout.md for the rows.
package kv
