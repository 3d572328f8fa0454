// Package thief plays a client key that has fallen into hostile hands, for the tests of grants. Such a key
// must change and read nothing outside its grants, destroy no history, and gain no right.
//
// A test takes three steps:
//
//  1. It gives a [Thief] random grants, and has an honest key store [Thief.Victims] in each keyspace.
//  2. It sends what [Thief.Draw] returns, and passes every answer to [Thief.Overhear].
//  3. It passes every change since step 1 to [Thief.Judge].
//
// The thief has its own model of its rights, which shares no code with the replicas. The draws cover every operation of
// package kv, and a test fails until a new one has joined them. All keys come from a small set, so that they meet.
//
// Package exec runs many seeds on one executor, and package live a few on real nodes, through the client and the gateways.
package thief
