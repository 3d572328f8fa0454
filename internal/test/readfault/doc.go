// Package readfault tests that code takes no missing answer for proof. It runs that code again and
// again, and lets each of its reads of the cluster fail in turn.
package readfault
