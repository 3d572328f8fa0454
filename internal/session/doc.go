// Package session is the client's side of the protocol, as a pure state machine.
// A Client batches operations into signed requests, retransmits them with back-off,
// and counts the answers. Package client supplies the sockets and the clock.
//
// The one rule: no single replica is believed. The result of a request needs f+1
// matching replies, an unordered read needs q matching answers or f+1 from its horizon on, and a watch fires at
// the version that f+1 replicas have reached. If the client cannot tell whether a
// request executed, the outcome is unknown, never failed.
package session
