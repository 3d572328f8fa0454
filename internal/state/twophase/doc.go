// Package twophase is one keyspace's share in transactions across keyspaces: their records, their
// locks, and the rules of the commit protocol. It is pure, and knows neither the format of a part
// nor the network.
//
// A client signs one part for each keyspace of a [Manifest]. Package kv checks a part and calls
// [Ledger.Prepare]. The keyspaces then exchange [Notice] values, which package exec delivers
// through [Ledger.Witness] once f+1 members have stated them. No step after the prepare needs the client.
//
// Every notice is a fact that stays true. So it does not matter how late, how often or from how
// old a replica one arrives, as long as a correct member of the sender's group has sent it.
//
// Invariants:
//
//	I20  All participants apply the same branch once, or none applies any.
//	I21  Transactions, snapshots and ordinary operations are strictly serializable.
//	I22  While its groups have quorums, every lock ends soon after its deadline, or after Patience if somebody waits.
//	I23  All parts of a transaction date their writes with one second.
//
// Sources: docs/internals/protocol/transactions.md, whose rules have the names of the methods here.
package twophase
