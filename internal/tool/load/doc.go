// Package load generates the load of `tagma bench` and `tagma check perf`, and measures
// throughput, latency and the servers' CPU time.
//
// With a rate, operations start on a schedule and their latency counts from the scheduled
// time, so a stalled cluster cannot hide its queueing delay.
package load
