// Package bubble runs real nodes, clients and gateways in the virtual time of testing/synctest.
//
// Time passes only while every goroutine waits, so a timeout means the same on every machine, and
// waiting costs nothing. A real socket would keep time from passing, so [Run] provides a [Network]
// in memory. [Create] lays out a cluster on it, and a [Disk] lets a node lose power.
//
// Nothing in a bubble may wait for time while it holds a mutex that another goroutine wants: that
// goroutine does not count as waiting, and the test hangs. A sync of a Disk therefore takes no time.
package bubble
