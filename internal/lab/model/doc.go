// Package model judges what the clients and operators of a real cluster have seen. The campaigns of
// tagma-live share its checkers, and the workloads that belong to them.
//
// A checker compares only the order of calls and returns, never their duration, so a slow machine
// cannot change its verdict. [Patience] is the exception, because liveness needs a bound.
package model
